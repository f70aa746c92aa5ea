/** Prevents any caller from disabling authentication. */
import { wrapDriver } from "../../driver/wrap.ts";
import type { Driver } from "../../driver/api.ts";
import { authRefused } from "../../keyspace/auth/errors.ts";

/** Wraps `driver` so that disabling authentication fails with AUTH_REFUSED. */
export function requireAuth(driver: Driver): Driver {
  return wrapDriver(driver, {
    submit: (request, caller, done, identity) => {
      const disabling = request.kind === "auth" && request.order.kind === "disable";
      if (!disabling) return driver.submit(request, caller, done, identity);
      // An unauthorized caller gets only the permission error. The reply is deferred until `submit`
      // has returned.
      const failure = driver.authorize(request, identity) ?? authRefused("guarding", "users");
      void Promise.resolve().then(() => done({ ok: false, failure }));
    },
  });
}
