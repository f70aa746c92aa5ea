/** `quorate doctor` and `quorate raise-tokens`, for an etcd that was restored. */
import { needsRaise, raiseTokenBase } from "../../backends/etcd/token-base.ts";
import { fail } from "../../base/errors.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import { hostClock } from "../../host/clock.ts";
import { redactUrl } from "../../sdk/address.ts";
import { type CommandHandler, type Context, withKeyspace } from "../context.ts";
import { pass, printChecks } from "../doctor/check.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";

export const isEtcd = ({ url }: Context): boolean => /^etcd:/i.test(url);

export const doctor = (context: Context): Promise<ExitCode> =>
  withEtcd(context, async (keyspace) => {
    const found = "etcd was restored, and may issue the tokens of lost writes again";
    const remedy = "Run quorate raise-tokens with the same URL.";
    return await printChecks(context.terminal, [
      (await needsRaise(keyspace))
        ? { name: "tokens", verdict: "fail", found, remedy }
        : pass("tokens", "no sign of a restore since they were last raised"),
    ]);
  });

export const raise: CommandHandler = (context) =>
  withEtcd(context, async (keyspace) => {
    await raiseTokenBase(keyspace, hostClock.wallMs());
    if (context.terminal.format === "json") context.terminal.json({ raised: true });
    else context.terminal.line(`new tokens of ${keyspace.label} start from the current time`);
    return EXIT.ok;
  });

function withEtcd(context: Context, use: (etcd: Keyspace) => Promise<ExitCode>): Promise<ExitCode> {
  if (isEtcd(context)) return withKeyspace(context, use);
  const remedy = "Give --url etcd://HOST:PORT.";
  throw fail("INVALID", { object: redactUrl(context.url), what: "is not the URL of etcd", remedy });
}
