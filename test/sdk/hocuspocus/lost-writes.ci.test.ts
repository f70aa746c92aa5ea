/** Redis loses confirmed edits while an editor is connected. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { redisMissing } from "../../backends/redis/redis-process.ts";
import { Scene } from "../../backends/redis/scene.ts";
import { docWith, eventually, Site } from "./editors.ts";

const options = { skip: redisMissing };

test(
  "[EPO-6] an editor reconnects after lost writes, and stores its edits again",
  options,
  async (t) => {
    const redis = await new Scene(t).server(['save ""']);
    await using site = await Site.open(`${redis.url}?accept=best-effort`);
    const ann = await site.editor(await site.server(), { doc: docWith("kept") }).confirmed();
    await redis.command("SAVE");
    ann.type(" lost");
    await eventually(async () => (await site.storedText()) === "kept lost");
    await redis.restart();
    await eventually(() => ann.closeReasons.length > 0);
    assert.ok(!ann.closeReasons.includes("deleted"), ann.closeReasons.join());
    await eventually(async () => (await site.storedText()) === "kept lost");
  },
);
