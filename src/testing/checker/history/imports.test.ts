/** Tests the import of Jepsen and porcupine logs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seeds } from "../../../../test/support/effort.ts";
import { check } from "../check.ts";
import { RegisterClients } from "../../../../test/support/workload/registers.ts";
import { World } from "../../../../test/support/workload/world.ts";
import type { Answer, RegisterCall, RegisterValue } from "./calls.ts";
import { formatOf, historyReader } from "./formats.ts";
import type { History } from "./history.ts";
import { type ImportOptions, ImportReader } from "./imports.ts";

/** Formats an invocation or return as a log line. `value` is EDN. */
type Form = (process: string, type: string, call: RegisterCall, value: string) => string;

const FORMS: readonly { readonly name: string; readonly keys: number; readonly form: Form }[] = [
  {
    name: "jepsen",
    keys: 1,
    form: (process, type, { kind }, value) =>
      `INFO  jepsen.util - ${process}\t:${type}\t:${kind}\t${value}`,
  },
  {
    name: "porcupine",
    keys: 3,
    form: (process, type, { kind, key }, value) => {
      const end = value.startsWith(":") ? `nil, :error ${value}` : value;
      return `{:process ${process}, :type :${type}, :f :${kind}, :key "${key}", :value ${end}}`;
    },
  },
];

function edn(value: RegisterValue): string {
  if (value === null) return "nil";
  return /^\d+$/.test(value) ? value : `"${value}"`;
}

function formatArgument(call: RegisterCall): string {
  if (call.kind === "read") return "nil";
  return call.kind === "cas" ? `[${edn(call.from)} ${edn(call.to)}]` : edn(call.value);
}

/**
 * Returns the log of simulated register clients. If `override` returns a value for a read, that
 * value replaces the real result.
 */
function logOf(
  seed: number,
  keys: number,
  form: Form,
  override: (read: number) => RegisterValue | undefined = () => undefined,
): readonly string[] {
  const world = new World({ seed, lossless: false });
  const clients = new RegisterClients(world, keys);
  for (let process = 1; process <= 4; process++) clients.client(String(process), 12);
  world.run();
  const calls = new Map<number, { readonly process: string; readonly call: RegisterCall }>();
  const open = new Map<string, number>();
  const lines: string[] = [];
  let reads = 0;
  const log = (op: number, type: string, value?: string): void => {
    const { process, call } = calls.get(op) ?? assert.fail("the operation was never invoked");
    lines.push(form(process, type, call, value ?? formatArgument(call)));
    if (type === "invoke") open.set(process, op);
    else open.delete(process);
  };
  for (const event of world.events) {
    if (event.type === "invoke") {
      const left = open.get(event.process);
      if (left !== undefined) log(left, "info", ":timed-out");
      calls.set(event.op, { process: event.process, call: event.call as RegisterCall });
      log(event.op, "invoke");
    } else if (event.type === "answer") {
      const answer = event.answer as Answer & { value?: RegisterValue; done?: boolean };
      if (answer.done === false) log(event.op, "fail");
      else if (calls.get(event.op)?.call.kind !== "read") log(event.op, "ok");
      else log(event.op, "ok", edn(override(reads++) ?? answer.value ?? null));
    } else if (event.type === "definite") log(event.op, "fail", ":overloaded");
    else if (event.type === "indefinite") log(event.op, "info", ":timed-out");
  }
  return lines;
}

function verdict(lines: readonly string[]): string {
  const reader = historyReader(formatOf(lines[0] ?? ""), false);
  for (const line of lines) reader.push(line);
  return check(reader.end()).result;
}

function read(lines: readonly string[], options: ImportOptions = {}): History {
  const reader = new ImportReader(options);
  for (const line of lines) reader.push(line);
  return reader.end();
}

for (const { name, keys, form } of FORMS) {
  test(`[HIST-IMPORT] a correct ${name} log is valid, and becomes invalid if a read is altered`, () => {
    for (const seed of seeds({ count: 200, ms: 500 })) {
      const lines = logOf(seed, keys, form);
      assert.equal(formatOf(lines[0] ?? ""), name);
      assert.equal(verdict(lines), "valid", `seed ${seed}`);
      const mutated = logOf(seed, keys, form, (read) => (read === 2 ? "never written" : undefined));
      assert.equal(verdict(mutated), "invalid", `seed ${seed}, mutated`);
    }
  });
}

test("[HIST-IMPORT] importing Jepsen's EDN maps preserves times, errors, faults and [key value] pairs", () => {
  const history = read(
    [
      "[{:type :invoke, :f :write, :value [7 [1 2]], :process 0, :time 1000000, :index 0}",
      "{:type :info, :f :start-partition, :value :majority, :process :nemesis, :time 2000000}",
      "#jepsen.history.Op{:type :invoke, :f :cas, :value [7 [3 4]], :process 1, :time 3000000}",
      "{:type :fail, :f :cas, :value [7 [3 4]], :process 1, :time 4000000, :error :down}",
      "{:type :invoke, :f :read, :value [7 nil], :process 2, :time 4500000}",
      "{:type :ok, :f :read, :value [7 nil], :process 2, :time 4600000}",
      '{:type :info, :f :write, :value [7 [1 2]], :process 0, :time 5000000, :error "timeout"}]',
    ],
    { keyed: true },
  );
  const kinds = history.operations.map(({ call, outcome }) => [call.kind, outcome.kind]);
  assert.deepEqual(kinds, [
    ["write", "indefinite"],
    ["cas", "definite"],
    ["read", "answer"],
  ]);
  assert.deepEqual(history.operations[0]?.call, { kind: "write", key: "7", value: "[1 2]" });
  assert.equal(history.operations[1]?.invokedAt, 3);
  assert.equal(history.faults[0]?.what, "start-partition :majority");
  assert.equal(check(history).result, "valid");
});

test("[HIST-IMPORT] a failed compare-and-set counts as a value mismatch unless the log gives another reason", () => {
  const log = (end: string): History =>
    read([
      "INFO  jepsen.util - 0\t:invoke\t:write\t1",
      "INFO  jepsen.util - 0\t:ok\t:write\t1",
      "INFO  jepsen.core - something else",
      "2024-01-01 10:00:00,000{GMT}\tINFO\t[jepsen worker 1] jepsen.util: 1\t:invoke\t:cas\t[1 2]",
      `INFO  jepsen.util - 1\t:fail\t:cas\t${end}`,
    ]);
  assert.equal(check(log("[1 2]")).result, "invalid");
  assert.equal(check(log(":timed-out")).result, "valid");
});

test("[HIST-IMPORT] the error for a malformed log names the line", () => {
  const bad: readonly (readonly [readonly string[], RegExp])[] = [
    [["nothing"], /log: has no line/],
    [
      ["INFO  jepsen.util - 0 :ok :read 1"],
      /line 1: ends an operation that process 0 did not invoke/,
    ],
    [["INFO  jepsen.util - 0 :invoke :dequeue nil"], /line 1: has the operation dequeue/],
    [["INFO  jepsen.util - 0 :invoke :cas 3"], /line 1: compares with 3/],
    [["", "{:process 0, :type :invoke, :f :read, :value [1"], /line 2: is not a valid EDN map/],
    ...["[", "{", "#{", "#tag "].map(
      (open) =>
        [
          [`INFO  jepsen.util - 0 :invoke :write ${open.repeat(100_000)}`],
          /line 1: is nested more than 128 deep/,
        ] as const,
    ),
  ];
  for (const [lines, message] of bad) assert.throws(() => read(lines), message);
});

test("[HIST-IMPORT] a failed cas with an error after its value says nothing about the register", () => {
  const verdictWith = (error: string): string =>
    verdict(
      [
        "0 :invoke :write 1",
        "0 :ok :write 1",
        "1 :invoke :cas [1 2]",
        `1 :fail :cas [1 2]${error}`,
      ].map((line) => `INFO  jepsen.util - ${line}`),
    );
  assert.equal(verdictWith(""), "invalid");
  assert.equal(verdictWith("\t:connection-refused"), "valid");
  assert.equal(verdictWith("\tno route :("), "valid");
});
