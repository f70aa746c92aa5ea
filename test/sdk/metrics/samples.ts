/** Reads Prometheus's text format. */

/** Returns the value of a series, such as `quorate_jobs{kind="queue",name="a",state="ready"}`. */
export function valueOf(text: string, series: string): number | undefined {
  const line = text.split("\n").find((each) => each.startsWith(`${series} `));
  return line === undefined ? undefined : Number(line.slice(series.length));
}

/** Returns the values of all series that start with `start`. */
export function valuesOf(text: string, start: string): readonly number[] {
  const lines = text.split("\n").filter((each) => each.startsWith(start));
  return lines.map((line) => Number(line.slice(line.lastIndexOf(" "))));
}

export function sumOf(text: string, start: string): number {
  return valuesOf(text, start).reduce((sum, value) => sum + value, 0);
}
