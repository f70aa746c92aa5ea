/** The entry point `quorate/agreement`. */
export { define } from "./define.ts";
