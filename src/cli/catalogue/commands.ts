/** All commands. Loading this file loads zod and the methods of all primitives. */
import { type CommandSpec, FIXED_COMMANDS } from "./catalogue.ts";
import { PRIMITIVE_COMMANDS } from "./primitives.ts";

export const COMMANDS: readonly CommandSpec[] = [...FIXED_COMMANDS, ...PRIMITIVE_COMMANDS];
