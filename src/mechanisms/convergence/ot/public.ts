/** The public types of `otServer`. */
export type {
  OtEnd,
  OtFollowOptions,
  OtOpenOptions,
  OtServer,
  OtServerOptions,
  OtSubmitted,
} from "./server.ts";
export type {
  OtChange,
  OtState,
  OtSubmission,
  OtVersion,
} from "../../../structures/convergence/ot/client.ts";
export type { TextOperation } from "../../../structures/convergence/ot/text.ts";
