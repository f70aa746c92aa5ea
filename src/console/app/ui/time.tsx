/** Shows instants relative to now. Now is the backend's time, because a laptop's clock may be wrong. */
import { useSyncExternalStore } from "react";
import { formatMs } from "../format.ts";

let offsetMs = 0;

/** The backend read its clock between `sentMs` and now. This takes the smallest offset that fits. */
export function setBackendTime(at: string, sentMs: number): void {
  const atMs = Date.parse(at);
  offsetMs = Math.min(Math.max(0, atMs - Date.now()), atMs - sentMs);
}

export function nowMs(): number {
  return Date.now() + offsetMs;
}

let ticks = 0;
const clock = new EventTarget();
setInterval(() => {
  ticks++;
  clock.dispatchEvent(new Event("tick"));
}, 1_000);

function subscribe(changed: () => void): () => void {
  clock.addEventListener("tick", changed);
  return () => clock.removeEventListener("tick", changed);
}

/** Such as `41 s ago` or `in 3 min`. The tooltip has the exact time. What is due is never `ago`. */
export function Time({ at, isDue }: { readonly at: string; readonly isDue?: boolean }) {
  useSyncExternalStore(subscribe, () => ticks);
  const agoS = Math.round((nowMs() - Date.parse(at)) / 1_000);
  const span = formatMs(Math.abs(agoS) * 1_000);
  return (
    <time dateTime={at} title={`${localTime(at)} (${at})`}>
      {agoS === 0 || (isDue && agoS > 0) ? "now" : agoS > 0 ? `${span} ago` : `in ${span}`}
    </time>
  );
}

export function localTime(at: string): string {
  const date = { day: "numeric", month: "short", year: "numeric", timeZoneName: "short" } as const;
  return new Date(at).toLocaleTimeString("en-GB", date);
}

/**
 * Shows a sentence of the server, with each instant in it as a relative time. Next to a preposition,
 * it is a local time. Inside an id, it stays as it is.
 */
export function Sentence({ text }: { readonly text: string }) {
  return text.split(/(?<!\S)(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z)/).map((part, at, parts) => {
    if (at % 2 === 0 || !Date.parse(part)) return part;
    const before = parts[at - 1] ?? "";
    if (/\b(until|at|from|to|of|since) $/.test(before) || parts[at + 1] === " to ")
      return localTime(part);
    return <Time key={at} at={part} isDue={before.endsWith("next ")} />;
  });
}
