/** Lists the supported history formats and detects the format of a file. */
import type { History } from "./history.ts";
import { ImportReader } from "./imports.ts";
import { LineReader } from "./lines.ts";

/**
 * The supported history formats. `jepsen` is Jepsen's log lines or EDN maps. `porcupine` is EDN
 * maps with a `:key` field.
 */
export const FORMATS = ["quorate", "jepsen", "porcupine"] as const;
export type HistoryFormat = (typeof FORMATS)[number];

/** Parses a history line by line. */
export interface HistoryReader {
  /** Parses the next line. Throws INVALID if the line is malformed. */
  push(line: string): void;
  /** Returns the parsed history. Throws INVALID if the input contained no history. */
  end(): History;
}

/**
 * Returns a reader for `format`. Set `keyed` if the values of a Jepsen log are `[key value]` pairs.
 */
export function historyReader(format: HistoryFormat, keyed: boolean): HistoryReader {
  return format === "quorate" ? new LineReader() : new ImportReader({ keyed });
}

/** Detects the format of a history from its first non-empty line. */
export function formatOf(line: string): HistoryFormat {
  if (/^\s*\{\s*"/.test(line)) return "quorate";
  return /:key\s/.test(line) ? "porcupine" : "jepsen";
}
