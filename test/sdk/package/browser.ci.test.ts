/** Runs `quorate/structures` in Chromium, after a user's bundler has built it for a browser. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { build } from "esbuild";
import * as structures from "quorate/structures";
import { findProgram, launch } from "../../console/browser.ts";

const skip = findProgram("chromium") === undefined && "install chromium";

/** Uses each family of structures. The browser runs the source of this function. */
async function use(s: typeof structures): Promise<string> {
  const sets = [
    s.bloomFilter({ capacity: 9 }),
    s.hyperLogLog(),
    s.countMinSketch(),
    s.topK(),
    s.orSet({ replica: "a" }),
  ];
  for (const each of sets) each.add("größer 😀");
  const code = s.reedSolomon({ data: 2, parity: 1 });
  const retrying = s.policy({
    idempotent: true,
    retry: { minMs: 1 },
    bulkhead: { concurrency: 1 },
  });
  let attempts = 0;
  return JSON.stringify([
    sets.map((each) => each.toBytes().join()),
    [s.hashRing(["a", "b"]).get("é"), s.rendezvousHash(["a", "b"]).get("é"), s.jumpHash("é", 9)],
    code.decode(code.encode(Uint8Array.of(1, 2, 3)).slice(1)).join(),
    [s.ulid(), s.uuidv7(), s.hybridClock().tick()].map(({ length }) => length),
    s.otText.apply("a", [1, "b"]),
    await retrying.run(() => (++attempts < 2 ? Promise.reject(new Error("down")) : attempts)),
    (await s.scatter([() => 1, () => 2])).results.map(({ value }) => value),
  ]);
}

test(
  "[PKG-23] quorate/structures gives the same results in Chromium as in Node",
  { skip },
  async (t) => {
    const contents = `import * as all from "quorate/structures"; globalThis.result = (${String(use)})(all);`;
    const { outputFiles } = await build({
      stdin: { contents, resolveDir: import.meta.dirname },
      bundle: true,
      platform: "browser",
      write: false,
    });
    const browser = await launch();
    t.after(() => browser.close());
    const page = await browser.newPage();
    assert.equal(
      await page.evaluate(`${outputFiles[0]?.text ?? ""}; result`),
      await use(structures),
    );
  },
);
