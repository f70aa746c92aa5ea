/**
 * Wraps a driver to forward requests to the leader. Some clients, such as etcd clients, need this
 * because they do not track the leader. Status requests, watches and serializable reads are served
 * locally.
 */
import type { Reply } from "../../../contract/requests.ts";
import { wrapDriver } from "../../driver/wrap.ts";
import type { Driver } from "../../driver/api.ts";
import type { Forwarder } from "../peers/forwarder.ts";

/** Callers without credentials can make this many questions wait for the leader. */
const QUESTIONS_MAX = 256;

export function withForwarding(driver: Driver, forwarder: Forwarder | undefined): Driver {
  if (forwarder === undefined) return driver;
  let questions = 0;
  return wrapDriver(driver, {
    submit: (request, caller, done, identity = { kind: "nobody" }) => {
      const forward = (): void => forwarder.submit({ request, caller, identity }, done);
      const onLocalReply = (reply: Reply): void => {
        if (!shouldForward(reply)) return done(reply);
        const refused = driver.authorize({ kind: "attend" }, identity);
        if (refused === undefined) return forward();
        const isStranger = refused.code === "UNAUTHENTICATED" && identity.kind !== "user";
        if (isStranger && questions >= QUESTIONS_MAX) return done({ ok: false, failure: refused });
        questions++;
        // The request lacks valid credentials, so it stays here. But this member may lag behind, so
        // it asks the leader about them. PERMISSION_DENIED shows that the leader knows the user.
        forwarder.submit({ request: { kind: "authShow", of: "state" }, identity }, (state) => {
          questions--;
          if (state.ok || state.failure.code === "PERMISSION_DENIED") forward();
          else done(state);
        });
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
