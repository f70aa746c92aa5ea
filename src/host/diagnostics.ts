/** The diagnostics channels of this process. All copies of the package share them. */
import { type Channel, channel } from "node:diagnostics_channel";

export const hostChannels: Readonly<
  Record<"attempt" | "acquire" | "release" | "limit" | "outage", Channel>
> = {
  attempt: channel("quorate:attempt"),
  acquire: channel("quorate:acquire"),
  release: channel("quorate:release"),
  limit: channel("quorate:limit"),
  outage: channel("quorate:outage"),
};
