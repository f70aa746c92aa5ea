/** Opens the backup, the export and the dumps of every frozen format. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { checkStore, SIDE_BY_SIDE } from "./checks.ts";
import * as fixture from "./fixture.ts";
import { connectTo, onEtcd, onPostgres, onRedis } from "./stores.ts";
import { checkTransactions } from "./transactions.ts";

/** The command that turns each file into a data directory. */
const COMMANDS = {
  "backup.snap": (path: string, data: string) => ["snapshot", "restore", path, "--data-dir", data],
  "store.export": (path: string, data: string) => ["import", path, `--url=file:${data}`, "--yes"],
};

for (const [file, command] of Object.entries(COMMANDS))
  describe(file, SIDE_BY_SIDE, () => {
    for (const format of fixture.frozenFormats())
      test(`[UPG-4] of format ${format} is loaded, and its work ends`, SIDE_BY_SIDE, async (t) => {
        const directory = fixture.temporaryDirectory();
        t.after(() => rmSync(directory, { recursive: true }));
        const path = join(directory, file);
        const data = join(directory, "data");
        writeFileSync(path, fixture.readFile(format, file));
        await fixture.quorateAt(fixture.CHECKED_AT_MS, ...command(path, data));
        const warnings: string[] = [];
        const warn = (warning: string): number => warnings.push(warning);
        await using q = await fixture.openAt(data, fixture.CHECKED_AT_MS, warn);
        await checkStore(t, q, format, warnings);
      });
  });

for (const dumped of [onPostgres, onRedis, onEtcd])
  // On etcd, each test sets the clock of this process.
  describe(dumped.file, { skip: dumped.skip, concurrency: dumped !== onEtcd }, () => {
    for (const format of fixture.frozenFormats())
      test(`[UPG-5] of format ${format} opens, and its work ends`, SIDE_BY_SIDE, async (t) => {
        const store = await dumped.start(fixture.readFile(format, dumped.file));
        t.after(() => store.stop());
        const warnings: string[] = [];
        await using q = await connectTo(store, (warning) => warnings.push(warning));
        if (dumped === onPostgres)
          await t.test("transactions", () =>
            checkTransactions(q.namespace(fixture.NAMESPACE), store.url),
          );
        await checkStore(t, q, format, warnings);
      });
  });
