/** The public types of `q.config`. */
export type { ConfigHandle, ConfigWriteOptions, ConfigWritten } from "./config.ts";
export type { ConfigDefinition, ConfigOptions, OptionsWithSchema } from "./definition.ts";
export type { ConfigExplanation, ConfigValue, ConfigVersion } from "./document.ts";
export type { LiveConfig } from "./live.ts";
