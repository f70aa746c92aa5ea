/** Tests the log of operators' actions in the commands that serve the protocol. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Caller, serverWithUsers } from "../protocol/secured.ts";
import { Shell } from "./shell.ts";

const TOKENS = [
  { token: "sesame".repeat(3), access: "write", namespace: "acme", user: "ann" },
  { token: "sesame".repeat(4), access: "write", namespace: "acme" },
];
const PAUSE = { action: "pause", object: "queue emails", namespace: "acme", outcome: "ok" };

for (const command of ["serve", "serve --backend memory:", "console --url memory:"])
  test(`[HIS-52] quorate ${command} logs an action with the user of its token`, async () => {
    await using shell = new Shell();
    writeFileSync(join(shell.directory, "tokens.json"), JSON.stringify(TOKENS));
    const running = shell.start(
      `quorate ${command} --listen 127.0.0.1:0 --token-file tokens.json --output json`,
    );
    const [, address] = /"url":\s*"\w+:\/\/([^"]+)/.exec(await running.until(/"pid"/)) ?? [];
    for (const { token } of TOKENS)
      await new Caller(`http://${address}`, token).post("queue/pause", { name: "emails" });
    running.signal("SIGTERM");
    const { stderr } = await running.ended;
    const logged = stderr.match(/.*"event":"action".*/g)?.map((line) => {
      const { time: _time, message: _message, ...fields } = JSON.parse(line);
      return fields;
    });
    assert.deepEqual(
      logged,
      ["ann", "token 2"].map((user) => ({ level: "info", event: "action", user, ...PAUSE })),
    );
    assert.doesNotMatch(stderr, /sesame/);
  });

test("[HIS-52] a server with users logs the user who has signed in", async () => {
  const logged: object[] = [];
  await using server = await serverWithUsers({
    log: ({ event, details }) => event === "action" && logged.push(details),
  });
  await server.writer.post("queue/pause", { name: "emails" });
  assert.deepEqual(logged, [{ user: "writer", ...PAUSE }]);
});
