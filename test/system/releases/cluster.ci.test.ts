/** Opens the data directory of every frozen format as the first member of a cluster. */
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { hostClock } from "../../../src/host/clock.ts";
import { connect } from "../../../src/sdk/index.ts";
import { type ServerOptions, startServer } from "../../../src/server/index.ts";
import { quorate } from "../../backends/postgres/fixture.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { checkStore, SIDE_BY_SIDE } from "./checks.ts";
import * as fixture from "./fixture.ts";

Object.assign(hostClock, fixture.clockAt(fixture.CHECKED_AT_MS));

async function startMember(options: ServerOptions): ReturnType<typeof startServer> {
  const peerListen = `127.0.0.1:${await freePort()}`;
  return await startServer({ listen: "127.0.0.1:0", peerListen, ...options });
}

for (const format of fixture.frozenFormats())
  test(
    `[UPG-4] members that join a directory of format ${format} end its work without it`,
    SIDE_BY_SIDE,
    async (t) => {
      await using stack = new AsyncDisposableStack();
      const folder = stack.use(mkdtempDisposableSync(join(tmpdir(), "quorate-upgrade-"))).path;
      fixture.unpackData(format, join(folder, "first"));
      const first = await startMember({ dataDir: join(folder, "first") });
      stack.defer(() => first.close());
      const addresses: string[] = [];
      for (const memberName of ["second", "third"]) {
        const dataDir = join(folder, memberName);
        const member = await startMember({ dataDir, memberName, join: first.url });
        stack.defer(() => member.close());
        addresses.push(new URL(member.url).host);
      }

      const warnings: string[] = [];
      const logger = { warn: (warning: string): number => warnings.push(warning) };
      const options = { service: "fixture", sessionTtlMs: 600_000, logger };
      const q = stack.use(await connect(`quorate://${addresses.join()}`, options));
      let members = "";
      await until(
        async () => {
          members = (await quorate("cluster", "members", "--url", first.url)).stdout;
          return members.match(/\b(leader|follower|voter)\b/g)?.length === 3;
        },
        () => `three voters, but there are:\n${members}`,
      );
      await first.close();
      await checkStore(t, q, format, warnings);
    },
  );
