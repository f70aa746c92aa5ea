/** Writes docs/reference/primitives.md: the list by mechanism, and what all pages share. */
import type { Facts } from "./introductions.ts";
import { blocks, capital, code, prose, series, table } from "./markdown.ts";
import type { Subject } from "./page.ts";

const QUESTIONS: Readonly<Record<Facts["mechanism"], string>> = {
  selection: "who may act",
  assignment: "who does which work",
  suppression: "has it been done already",
  aggregation: "how much is it together",
  agreement: "one outcome for all",
  ordering: "what came first",
  membership: "who is alive",
  convergence: "how changes merge",
  resilience: "a call that may fail",
};

const EVERYDAY = ["queue", "schedule", "once", "saga", "limit", "lock"];

function row({ name, factory, entry, facts, afterLoss }: Subject): string[] {
  const needs = { mesh: "a mesh", structures: "nothing", backend: "any backend" }[
    entry ?? "backend"
  ];
  const isSqlOnly = entry === undefined && afterLoss === undefined;
  return [
    `[${code((entry === undefined ? "q." : "") + factory.name)}](primitives/${name}.md)`,
    prose(facts.summary),
    isSqlOnly ? "PostgreSQL" : needs,
  ];
}

export function listPage(subjects: readonly Subject[]): string {
  const sections = Object.entries(QUESTIONS).map(([mechanism, question]) => {
    const rows = subjects.filter(({ facts }) => facts.mechanism === mechanism).map(row);
    return blocks(
      `## ${capital(mechanism)}: ${question}`,
      table(["primitive", "what it is", "needs"], rows),
    );
  });
  return `# Primitives

Each primitive has a page with its options, methods, errors, costs and its guarantee on each backend.
The pages are generated from the package. \`q\` is the result of [\`await connect(url)\`](connect.md).

Most applications need six: ${series(EVERYDAY.map((name) => `[${name}](primitives/${name}.md)`))}.

${blocks(...sections)}

[Data structures](../guide/structures.md) and [CRDTs](../guide/crdts.md) are plain values. Their guides describe them.

## How to read a page

- **Names.** A \`Name\` is a string, a number, or a list of parts such as \`["order", 7]\`.
- **Options.** \`{ a, b? }\` in a signature is an object of options. Those with \`?\` are optional. If all are, you can omit the object.
- **\`signal\` and \`timeoutMs\`** mean the same everywhere, unless a method says otherwise. \`signal\` aborts the call, or ends the loop. \`timeoutMs\` is how long to wait for the backend, by default 10,000 ms.
- **Results.** An expected outcome is a result with \`ok\`. A refusal has a \`reason\` for your code, and a \`why\` for people. \`duplicate\` is true if an earlier call had the effect.
- **Types.** Import a type from the entry point of its call. \`JsonOf<T>\` is \`T\` as it comes back from JSON. \`Listed<T>\` is \`T\` with a \`cursor\`. \`Refused<R>\` is \`{ ok: false, reason: R, why }\`, and \`Accepted\` is \`{ ok: true, duplicate }\`. A \`StandardSchema\` is a schema of Zod, Valibot or a similar library.
- **Times.** An \`Instant\` is a \`Date\`, a \`Temporal.Instant\`, a \`Temporal.ZonedDateTime\`, or ISO 8601 text with an offset. A \`Delay\` is milliseconds, or a \`Temporal.Duration\` without weeks, months and years, whose days have 24 hours.
- **Retries.** \`RetryOptions\` are \`{ attempts?, minMs?, maxMs? }\`. \`attempts\` includes the first. The pause begins at \`minMs\`, and doubles up to \`maxMs\`, which by default is at least \`minMs\`. Jitter may shorten it.
- **Workers.** \`Work\` is \`{ done }\`. That promise resolves when the worker has stopped and its outcomes are stored, or 2 s after \`drainMs\`. It rejects if the backend refuses the worker from the start, or with \`DAMAGED\` if another store replaces its own. An \`ErrorListener\` is \`(error, work, { isFinal }) => unknown\`. It gets each failed attempt, and \`isFinal\` says that the work has failed for good.
- **Costs.** A *round trip* is one request to the backend. A *flush* is one durable write, which concurrent calls share. A *watch* is a subscription to changes. The counts are for a Quorate server. On PostgreSQL, Redis and etcd, a call may [need more](backends.md#where-they-differ).
- **Sessions.** What a session holds is released when its process ends. All other state stays until it is deleted or expires.
- **"Also in"** says whether [the CLI](cli.md) and [the HTTP protocol](protocol.md) have a method too. The others need a session, a stream or your code.

## Explanations

The result of every \`explain()\` has these fields. Each page lists the further ones.

| field | meaning |
|---|---|
| \`kind\`, \`name\` | the primitive and the object |
| \`summary\` | the state in one line |
| \`since\` | when the object entered this state, if that is known |
| \`trouble\` | what needs a person. Absent if nothing does |
| \`wait\` | the longest present wait of a due job, a waiter or an event. Beyond \`slowMs\`, it is \`trouble\` |
| \`activity\` | recent rates and times of a queue, an outbox, a saga or a topic that has done anything in the last 30 minutes |
| \`holders\`, \`waiters\` | who holds the object, and who waits for it |

## Common errors

After a *definite* error, the operation certainly did not happen. After an *indefinite* one, it may have happened. Read
\`error.outcome\`. Any primitive on a backend can throw these, and more rarely the [other errors](errors.md).

| code | outcome | cause |
|---|---|---|
| [\`INVALID\`](errors.md#invalid) | usually definite | A name, an option or a payload is invalid. |
| [\`GUARANTEE\`](errors.md#guarantee) | definite | The backend guarantees less than the primitive needs. Creating the handle throws it. |
| [\`CLOSED\`](errors.md#closed) | usually definite | The connection was closed. |
| [\`QUOTA\`](errors.md#quota) | usually definite | The store is full, and the call would make it grow. |
| [\`TIMEOUT\`](errors.md#timeout) | indefinite, once a write was sent | The backend did not respond within \`timeoutMs\`. |
| [\`UNAVAILABLE\`](errors.md#unavailable) | indefinite, once a write was sent | The backend cannot be reached. |
| [\`ABORTED\`](errors.md#aborted) | indefinite, once a write was sent | \`signal\` was aborted. |
`;
}
