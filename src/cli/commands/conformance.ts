/** `quorate conformance URL` runs the cases of the HTTP protocol against any server. */
import { fail } from "../../base/errors.ts";
import { type Case, CASES } from "../../protocol/conformance/cases.ts";
import { runCase, type Subject } from "../../protocol/conformance/run.ts";
import { redactUrl } from "../../sdk/address.ts";
import { requireUsed } from "../../sdk/backend-options.ts";
import { connect, type Quorate } from "../../sdk/index.ts";
import type { Context } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { escapeText } from "../explain-format.ts";
import type { Flags } from "../flags.ts";

const AT_ONCE = 8;

export async function run(
  context: Context,
  [url]: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const { terminal, interrupt } = context;
  const cases = selectCases(flags.text("kind"));
  if (flags.on("print")) {
    terminal.json({ cases });
    return EXIT.ok;
  }
  const base = baseOf(url);
  const send = sender(context, base);
  await requireServer(send, base);
  await using q = await connectForSetups(context, base);
  const counts = { passed: 0, failed: 0, skipped: 0 };
  const failures: object[] = [];
  const waiting = cases.values();
  const work = async (): Promise<void> => {
    for (const { kind, ...each } of waiting) {
      if (interrupt.aborted) return;
      const verdict = await runCase({ send, q }, each);
      counts[verdict.is]++;
      if (verdict.is === "failed") failures.push({ kind, title: each.title, why: verdict.why });
      const why = verdict.is === "failed" ? `\n        ${escapeText(verdict.why)}` : "";
      if (terminal.format !== "json")
        terminal.line(`${verdict.is.padEnd(7)} ${kind}: ${each.title}${why}`);
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  if (interrupt.aborted) return EXIT.interrupted;
  if (terminal.format === "json") terminal.json({ ...counts, failures });
  else terminal.line(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`);
  return counts.failed === 0 ? EXIT.ok : EXIT.no;
}

function selectCases(only: string | undefined): readonly (Case & { readonly kind: string })[] {
  if (only !== undefined && !Object.hasOwn(CASES, only)) {
    const remedy = `Use ${Object.keys(CASES).join(", ")}.`;
    throw fail("INVALID", { object: "--kind", what: `there are no cases for ${only}`, remedy });
  }
  return Object.entries(CASES)
    .filter(([kind]) => kind === (only ?? kind))
    .flatMap(([kind, { cases }]) => cases.map((each) => ({ kind, ...each })));
}

function baseOf(url = ""): string {
  if (/^https?:\/\/[^@]+$/.test(url) && URL.canParse(url)) return url.replace(/\/*$/, "/");
  throw fail("INVALID", {
    object: "conformance",
    what: "needs the http:// or https:// address of a server, without credentials",
    remedy: "Give the address under which /v1 lies, such as http://127.0.0.1:2379.",
  });
}

function sender({ credentials, tls, environment }: Context, base: string): Subject["send"] {
  requireUsed(base, { tls });
  const token = environment["QUORATE_TOKEN"];
  const basic = credentials && Buffer.from(`${credentials.user}:${credentials.password}`);
  const authorization = basic ? `Basic ${basic.toString("base64")}` : token && `Bearer ${token}`;
  return (path, init) => {
    const headers = new Headers(init.headers);
    if (authorization) headers.set("authorization", authorization);
    return fetch(base + path, { ...init, headers });
  };
}

/** Reports a wrong address or token once, and not for every case. */
async function requireServer(send: Subject["send"], base: string): Promise<void> {
  const found = await send("v1", { signal: AbortSignal.timeout(30_000) }).then(
    async (response) => (
      await response.body?.cancel(),
      response.ok ? undefined : `status ${response.status}`
    ),
    (error: Error) => (error.cause instanceof Error ? error.cause : error).message,
  );
  if (found === undefined) return;
  throw fail("UNAVAILABLE", {
    object: redactUrl(base),
    what: `GET /v1 failed: ${found}`,
    remedy: "Check the address, and QUORATE_TOKEN or --user.",
    outcome: "definite",
  });
}

/**
 * Returns undefined if the SDK cannot connect, because other implementations need not serve the
 * keyspace route. Cases that have a setup are skipped without this connection.
 */
async function connectForSetups(context: Context, base: string): Promise<Quorate | undefined> {
  const { credentials, terminal, environment } = context;
  const token = credentials === undefined ? environment["QUORATE_TOKEN"] || undefined : undefined;
  // The cases only need the store to work, even if a crash could lose their data.
  const options = { service: "conformance", credentials, token, accept: "best-effort" } as const;
  return await connect(base, options).catch(() => {
    terminal.note("the SDK cannot connect to this server, so cases that need it are skipped");
    return undefined;
  });
}
