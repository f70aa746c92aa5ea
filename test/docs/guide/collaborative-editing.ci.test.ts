/** Runs the programs of the guide to collaborative editing, against the built package. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import * as Y from "yjs";
import { startServer } from "../../../src/server/index.ts";
import { freePort } from "../../support/free-ports.ts";
import { Recipe } from "./recipe.ts";

const DATABASE = `import { writeFileSync } from "node:fs";
  import * as Y from "yjs";
  const old = new Y.Doc();
  old.getText("text").insert(0, "# notes");
  export const fetchState = async () => Buffer.from(Y.encodeStateAsUpdate(old));
  export const storeState = async (name, state) => writeFileSync(name, state);`;

const COMMON_JS = `const { Hocuspocus } = require("@hocuspocus/server");
  const { quorateExtension, yjsDocument } = require("quorate/hocuspocus");
  const Y = require("yjs");
  require("quorate").connect("memory:").then(async (q) => {
    const server = new Hocuspocus({ extensions: [quorateExtension(q)] });
    const direct = await server.openDirectConnection("notes");
    await direct.transact((doc) => doc.getText().insert(0, "stored"));
    const read = await yjsDocument(q, "notes").read();
    console.log(read instanceof Y.Doc, read.getText().toString());
    await direct.disconnect();
    await q.close();
  });`;

for (const program of ["server.ts", "moved.ts"])
  test(`[HOC-1] [HOC-8] the guide's editor works with ${program}`, async (t) => {
    using recipe = new Recipe("collaborative-editing", { "database.js": DATABASE });
    const backend = await startServer({ listen: "127.0.0.1:0" });
    t.after(() => backend.close());
    const PORT = String(await freePort());
    const env = { QUORATE_URL: backend.url, PORT, EDITOR_URL: `ws://127.0.0.1:${PORT}` };
    const server = recipe.run(program, env);
    t.after(() => server.child.kill("SIGKILL"));
    await server.waitForOutput("Ready");
    await recipe.assertPrintsComments("editor.ts", env);
    server.child.kill("SIGTERM");
    await server.waitForExit();
    if (program === "server.ts") return await recipe.assertPrintsComments("versions.ts", env);
    const copy = new Y.Doc();
    Y.applyUpdate(copy, readFileSync(join(recipe.folder, "notes")));
    assert.equal(copy.getText("text").toJSON(), "# notes for Monday");
  });

test("[HOC-17] the CommonJS build uses the program's Yjs and Hocuspocus", async () => {
  using recipe = new Recipe("collaborative-editing", { "program.cjs": COMMON_JS });
  // A second copy of Yjs would print a warning.
  assert.equal(await recipe.run("program.cjs", {}).waitForExit(), "true stored\n");
});
