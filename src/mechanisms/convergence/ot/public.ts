/** The public types of `otServer`. */
export type {
  OtEnd,
  OtFollowOptions,
  OtOpenOptions,
  OtServer,
  OtServerOptions,
  OtSubmitted,
} from "./server.ts";
