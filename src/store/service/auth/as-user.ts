/** Binds a driver to a user's identity. */
import { QuorateError } from "../../../base/errors.ts";
import type { Identity } from "../../../contract/auth.ts";
import { wrapDriver } from "../../driver/wrap.ts";
import type { Driver } from "../../driver/api.ts";

/**
 * Wraps `driver` so that operations run as a given user. `identity` is called for each operation to
 * get that user.
 */
export function asUser(driver: Driver, identity: () => Identity): Driver {
  return wrapDriver(driver, {
    submit: (request, caller, done) => driver.submit(request, caller, done, identity()),
    watch: (request, sink) => driver.watch(request, sink, identity()),
    authorize: (operation) => driver.authorize(operation, identity()),
    submitMemberCommand: (command, done) => driver.submitMemberCommand(command, done, identity()),
    snapshot: async (each) => {
      const refused = driver.authorize({ kind: "maintain" }, identity());
      if (refused !== undefined) throw new QuorateError(refused);
      await driver.snapshot(each);
    },
  });
}
