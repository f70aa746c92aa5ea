/** The entry point `quorate/agreement`. */
export { define } from "./define.ts";
export { config } from "../mechanisms/agreement/config/config.ts";
export type {
  ConfigHandle,
  ConfigWriteOptions,
  ConfigWritten,
} from "../mechanisms/agreement/config/config.ts";
export type { ConfigDefinition, ConfigOptions } from "../mechanisms/agreement/config/definition.ts";
export type {
  ConfigExplanation,
  ConfigValue,
  ConfigVersion,
} from "../mechanisms/agreement/config/document.ts";
export type { LiveConfig } from "../mechanisms/agreement/config/live.ts";
