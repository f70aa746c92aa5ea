/** Runs `ot-fuzzer` on the text type. The argument is the number of rounds. */
import { createRequire } from "node:module";
import { otText } from "../../../src/sdk/structures/index.ts";
import { randomEdit } from "./random-edit.ts";

const fuzzer = createRequire(import.meta.url)("ot-fuzzer") as {
  (type: object, generate: (text: string) => unknown, rounds: number): void;
  randomInt: (bound: number) => number;
};

const type = { name: "otText", create: () => "", ...otText };
fuzzer(type, (text) => randomEdit(text, fuzzer.randomInt), Number(process.argv[2]));
