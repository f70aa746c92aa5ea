/** Runs the example `payments` against `quorate up --chaos`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Shell } from "../../cli/shell.ts";
import { resultOf, run } from "../../docs/examples/run.ts";

interface ChaosEvent {
  readonly event: string;
  readonly forMs: number;
  readonly faults: object;
  readonly outages: { readonly count: number; readonly longestMs: number };
}

test(
  "[UP-6] [UP-7] `payments` has no violation against `up --chaos`, whose summary adds up",
  { timeout: 240_000 },
  async (t) => {
    const shell = new Shell();
    t.after(() => shell.close());
    const chaos = shell.start("quorate up --chaos --seed 7 --every-ms 1000 --output json");
    const url = /"url":"(.*?)"/.exec(await chaos.until(/"ready".*\n/))?.[1] ?? "";
    const payments = run(
      "payments",
      "--seconds",
      "10",
      "--kill-every-ms",
      "5000",
      "--backend",
      url,
    );
    assert.equal(payments.status, 0, payments.output);
    assert.equal(resultOf(payments).violations, 0);
    await chaos.until(/("recovered"[^]*){4}/);
    chaos.signal("SIGINT");
    const { code, stdout, stderr } = await chaos.ended;
    assert.equal(code, 0, stderr);
    const events = stdout
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line) as ChaosEvent);
    const lengthsOf = (kind: string): number[] =>
      events.filter(({ event }) => event === kind).map(({ forMs }) => forMs);
    const { faults, outages } = events.at(-1) ?? assert.fail("no summary");
    assert.equal(
      Object.values(faults).reduce((sum: number, n: number) => sum + n),
      lengthsOf("fault").length,
    );
    assert.equal(outages.count, lengthsOf("outage").length);
    // The fourth fault of this seed takes the majority away, so no read can succeed meanwhile.
    assert.ok(outages.longestMs >= (lengthsOf("fault")[3] ?? Infinity) / 2, stdout);
  },
);
