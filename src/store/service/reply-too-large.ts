/** The error that replaces a reply that does not fit in a frame. */
import { type Failure, failure } from "../../base/errors.ts";
import type { Request } from "../../contract/requests.ts";
import { REPLY_FRAME_BYTES_MAX } from "../../wire/native/messages.ts";

/** The request has already run, so the error is definite only for a plain read. */
export function replyTooLarge(object: string, of: Request["kind"] | "watch"): Failure {
  const what = `the reply is longer than ${REPLY_FRAME_BYTES_MAX} bytes`;
  const remedy = "Request less data: set a limit, or allow fragments.";
  const outcome = of === "range" || of === "watch" ? "definite" : "indefinite";
  return failure("TOO_LARGE", { object, what, remedy, outcome });
}
