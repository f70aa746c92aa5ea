/** The log of `quorate serve`. Each event is one line on standard error, as text or as JSON. */
import type { ServerEvent } from "../server/index.ts";
import type { Terminal } from "./output.ts";

type Line = Pick<ServerEvent, "level" | "message"> & Partial<ServerEvent>;

export function logLine(format: Terminal["format"], at: Date, line: Line): string {
  const { level, event, message, details } = line;
  const time = at.toISOString();
  if (format === "json") return JSON.stringify({ time, level, event, message, ...details });
  return `${time} ${level === "warn" ? "warning: " : ""}${message}`;
}

/** Returns a logger for server events and for the command's own messages. */
export function serverLog(terminal: Terminal): (line: Line) => void {
  return (line) => terminal.note(logLine(terminal.format, new Date(), line));
}
