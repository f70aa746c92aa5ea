/**
 * The log of `quorate etcd`. It has one JSON object per line in etcd's zap format, because tools
 * parse it.
 */
import { appendFileSync } from "node:fs";

const LEVELS = ["debug", "info", "warn", "error", "panic", "fatal"] as const;
export type Level = (typeof LEVELS)[number];

export type EtcdLogger = (
  level: Level,
  message: string,
  fields?: Readonly<Record<string, unknown>>,
) => void;

/** Creates a logger. Each output is `stderr`, `stdout`, or the path of a file to append to. */
export function etcdLog(outputs: readonly string[], minLevel: string): EtcdLogger {
  const from = LEVELS.findIndex((level) => level === minLevel);
  return (level, msg, fields = {}) => {
    if (LEVELS.indexOf(level) < from) return;
    const ts = new Date().toISOString();
    const line = `${JSON.stringify({ level, ts, caller: "quorate", msg, ...fields })}\n`;
    for (const output of outputs) {
      if (output === "stderr" || output === "stdout") process[output].write(line);
      else appendFileSync(output, line);
    }
  };
}
