/** The public types of `q.snowflake`. */
export type { SnowflakeExplanation } from "./machines.ts";
export type { SnowflakeOptions, MachineLease, SnowflakeHandle } from "./snowflake.ts";
