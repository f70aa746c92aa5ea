/** The errors for a file or directory that the user has named. */
import { fail, QuorateError } from "../base/errors.ts";

export function cannotRead(
  object: string,
  error: unknown,
  remedy: string,
  code: "INVALID" | "CONFIG" = "INVALID",
): QuorateError {
  if (QuorateError.is(error)) return fail(code, { ...error.failure, object }, error);
  return fail(code, { object, what: `cannot be read: ${(error as Error).message}`, remedy }, error);
}

export function cannotWrite(object: string, error: unknown): QuorateError {
  const what = `cannot be written: ${(error as Error).message}`;
  return fail("INVALID", { object, what, remedy: "Name a file that can be written." }, error);
}
