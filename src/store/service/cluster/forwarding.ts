/**
 * Wraps a driver to forward requests to the leader. Some clients, such as etcd clients, need this
 * because they do not track the leader. Status requests, watches and serializable reads are served
 * locally.
 */
import type { Reply } from "../../../contract/requests.ts";
import { wrapDriver } from "../../driver/wrap.ts";
import type { Driver } from "../../driver/api.ts";
import type { Forwarder } from "../peers/forwarder.ts";

export function withForwarding(driver: Driver, forwarder: Forwarder | undefined): Driver {
  if (forwarder === undefined) return driver;
  return wrapDriver(driver, {
    submit: (request, caller, done, identity = { kind: "nobody" }) => {
      const forward = (): void => forwarder.submit({ request, caller, identity }, done);
      const onLocalReply = (reply: Reply): void => {
        if (!shouldForward(reply)) return done(reply);
        const refused = identity.kind === "nobody" && driver.authorize(request, identity);
        if (!refused) return forward();
        // The request lacks credentials, so it stays here. But this member may lag behind: ask the
        // leader whether authentication is still enabled.
        forwarder.submit({ request: { kind: "authShow", of: "state" }, identity }, (state) =>
          state.ok ? forward() : done({ ok: false, failure: refused }),
        );
      };
      driver.submit(request, caller, onLocalReply, identity);
    },
  });
}

/**
 * Reports whether the request was refused because this member is not the leader. Such a request
 * definitely did not run.
 */
function shouldForward(reply: Reply): boolean {
  return !reply.ok && reply.failure.code === "NOT_LEADER" && reply.failure.outcome === "definite";
}
