/** Checks the journals of a crowd. Each line has a time, a kind, a call's id, a state and a value. */

export interface Strike {
  readonly fault: string;
  readonly member: string;
  /** In ms since 1970. The time includes the reconnection. */
  readonly from: number;
  readonly until: number;
}

export interface Findings {
  readonly violations: readonly string[];
  /** The number of lines of each kind and state, and of each fault. */
  readonly counts: ReadonlyMap<string, number>;
}

interface Line {
  readonly member: string;
  readonly at: number;
  readonly kind: string;
  readonly id: string;
  readonly state: string;
  readonly value: string;
}

export function checkJournals(
  journals: ReadonlyMap<string, string>,
  strikes: readonly Strike[],
  counter: number,
): Findings {
  const lines = [...journals].flatMap(([member, text]) =>
    text
      .split("\n")
      .slice(0, -1)
      .map((line): Line => {
        const [at, kind = "", id = "", state = "", value = ""] = line.split(" ");
        return { member, at: Number(at), kind, id, state, value };
      }),
  );
  const select = (kind: string, state: string): readonly Line[] =>
    lines.filter((line) => line.kind === kind && line.state === state);
  const counts = new Map<string, number>();
  const names = lines.map(
    ({ kind, state, value }) => `${kind} ${value === "true" ? "opened" : state}`,
  );
  for (const name of [...names, ...strikes.map(({ fault }) => `fault ${fault}`)])
    counts.set(name, (counts.get(name) ?? 0) + 1);
  const checks = [checkJobs(select), checkCounter(select, counter), checkLock(select)];
  const violations = [...checks, checkLimit(select, strikes)].flatMap((each) => [...each]);
  return { violations, counts };
}

type Select = (kind: string, state: string) => readonly Line[];

function* checkJobs(select: Select): Generator<string> {
  const jobs = new Map<string, string>();
  for (const { id, value } of select("ran", "as")) {
    if ((jobs.get(id) ?? value) !== value) yield `add ${id} made two jobs`;
    jobs.set(id, value);
  }
  for (const { id, value } of select("add", "ok"))
    if (jobs.get(id) !== value) yield `add ${id} was acknowledged as job ${value}, which never ran`;
  for (const { id } of select("add", "definite"))
    if (jobs.has(id)) yield `add ${id} got a definite error, but its job ran`;
}

function* checkCounter(select: Select, counter: number): Generator<string> {
  const values = select("count", "ok").map(({ value }) => Number(value));
  if (new Set(values).size < values.length) yield "two increments returned the same value";
  const least = values.reduce((most, value) => Math.max(most, value), values.length);
  const most = select("count", "begun").length - select("count", "definite").length;
  if (counter < least || counter > most) yield `the counter is ${counter}, not ${least} to ${most}`;
}

function* checkLock(select: Select): Generator<string> {
  const ends = new Map(select("held", "until").map(({ id, at }) => [id, at]));
  const holds = select("held", "from").toSorted((a, b) => Number(a.value) - Number(b.value));
  for (const [at, next] of holds.slice(1).entries()) {
    const hold = holds[at] as Line;
    if (hold.value === next.value) yield `two holders had token ${hold.value}`;
    if ((ends.get(hold.id) ?? hold.at) > next.at) yield `holds ${hold.id} and ${next.id} overlap`;
  }
}

/**
 * A limit may open only during a fault and the reconnection after it, and only in the struck process.
 * A crash of PostgreSQL strikes every process. No fault excuses anything after the next has begun.
 */
function* checkLimit(select: Select, strikes: readonly Strike[]): Generator<string> {
  for (const { member, at, id, value } of select("limit", "ok")) {
    if (value !== "true") continue;
    const last = strikes.findLast(({ from }) => from <= at);
    if (last === undefined) {
      yield `limit call ${id} opened before the first fault`;
      continue;
    }
    const isStruck = last.fault === "crash" || last.member === member;
    if (!isStruck || at > last.until)
      yield `limit call ${id} opened ${at - last.from} ms after the fault "${last.fault}", which took ${last.until - last.from} ms`;
  }
}
