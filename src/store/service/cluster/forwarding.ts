/**
 * Wraps a driver to forward requests to the leader, for clients that do not track the leader, such
 * as etcd clients. Status requests, watches and serializable reads are served locally.
 */
import type { Reply } from "../../../contract/requests.ts";
import { wrapDriver } from "../../driver/wrap.ts";
import type { Driver } from "../../driver/api.ts";
import type { Forwarder } from "../peers/forwarder.ts";

export function withForwarding(driver: Driver, forwarder: Forwarder | undefined): Driver {
  if (forwarder === undefined) return driver;
  return wrapDriver(driver, {
    submit: (request, caller, done, identity = { kind: "nobody" }) => {
      const onLocalReply = (reply: Reply): void => {
        if (shouldForward(reply)) forwarder.submit({ request, caller, identity }, done);
        else done(reply);
      };
      driver.submit(request, caller, onLocalReply, identity);
    },
  });
}

/** Returns whether the request definitely did not run because this member is not the leader. */
function shouldForward(reply: Reply): boolean {
  return !reply.ok && reply.failure.code === "NOT_LEADER" && reply.failure.outcome === "definite";
}
