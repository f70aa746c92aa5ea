/** Describes leased Snowflake ids for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { leasedSnowflake, SNOWFLAKE } from "./snowflake.ts";

export const snowflakeDescriptor: Descriptor = {
  ...SNOWFLAKE,
  mechanism: "ordering",
  layer: "commitment",
  summary: "Unique 64-bit ids that sort by time, with a leased machine id",
  answers: {
    who: "up to 1,024 processes at a time",
    shape: "centralised: one record for each machine id; ids are made in memory",
    what: "which process may put which machine id and timestamps into its ids",
    how: "a lease is a range of timestamps, and the ranges of a machine id never overlap",
    failure: "its machine id is free when the lease ends",
    speed: "no round trip for an id; a renewal in the background every 10 s",
  },
  guarantee: "no id is returned twice, whatever the clocks and pauses of the processes",
  failureModes: [
    "ids of different processes are ordered only as well as their timestamps agree",
    "if all machine ids are leased, next throws OVERLOADED",
    "ids are unique only within one name; after a restore, wait ttlMs before you start generators",
  ],
  layout: [
    'snowflake/<name>/epoch: JSON {"layout":1,"epochMs"}',
    'snowflake/<name>/m/<machine id in 4 digits>: JSON {"layout":1,"holder","by","fromMs","untilMs"}',
  ],
  examples: ["events lease --ttl-ms 60000", "events explain"],
  handle: leasedSnowflake,
  inspectOptions: {},
};
