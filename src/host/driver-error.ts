/** Explains why the driver of a backend, which is an optional package, could not be imported. */
import { fail, type QuorateError } from "../base/errors.ts";

/** Returns the BACKEND_MISSING error for an import of the package `name` that threw `cause`. */
export function driverError(object: string, name: string, cause: unknown): QuorateError {
  const [line = ""] = String(cause).split("\n");
  // Compare the name, because the missing package may be a dependency of the driver.
  const isMissing = /Cannot find (?:package|module) ['"]([^'"]+)/.exec(line)?.[1] === name;
  const what = `needs the package ${name}, which ${isMissing ? "is not installed" : `failed to load: ${line}`}`;
  const remedy = isMissing
    ? `Run npm install ${name}.`
    : `If you bundle your program, keep ${name} out of the bundle (esbuild: --external:${name}). Otherwise reinstall it.`;
  return fail("BACKEND_MISSING", { object, what, remedy }, cause);
}
