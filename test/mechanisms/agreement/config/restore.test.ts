/** Tests a follower whose server returns with older data. */
import { test } from "node:test";
import { connect } from "../../../../src/sdk/index.ts";
import { startServer } from "../../../../src/server/index.ts";
import { freePort } from "../../../support/free-ports.ts";
import { until } from "../../../support/until.ts";

test("[CFG-7] a follower reads again when its server returns with a lower revision", async () => {
  const listen = `127.0.0.1:${await freePort()}`;
  let server = await startServer({ listen });
  try {
    await using q = await connect(server.url);
    const flags = q.config("flags", { default: "default" });
    for (let count = 0; count < 20; count++) await flags.set("lost");
    await using live = await flags.follow();
    await server.close();
    server = await startServer({ listen });
    await until(
      () => live.value === "default",
      () => `the value is ${live.value}`,
      20_000,
    );
  } finally {
    await server.close();
  }
});
