/**
 * `quorate lock NAME [-- COMMAND…]` and `quorate semaphore`: hold while a command runs, or until interrupted.
 *
 * Invariants: I1 the command never starts before it is held. I2 it is released only after the command has ended.
 */
import { fail } from "../../base/errors.ts";
import type { AcquireOptions } from "../../mechanisms/selection/contention/api.ts";
import type { Held as Acquired } from "../../mechanisms/kit/session-hold.ts";
import type { NotHeld } from "../../mechanisms/selection/contention/api.ts";
import { connected, type Context, operand, sessionTtl } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { type Held, runHolding } from "../held-command.ts";
import { holding } from "../holding.ts";
import type { Quorate } from "../../sdk/index.ts";

const KILL_AFTER_MS = 1000;
const HOLDING_FLAGS = ["hold", "wait-ms", "ttl-ms", "kill-after-ms", "label", "permits", "weight"];

/** What is acquired: its primitive and how. */
interface Wanted {
  readonly primitive: "lock" | "semaphore";
  acquire(
    q: Quorate,
    label: string | undefined,
    options: AcquireOptions,
  ): Promise<Acquired | NotHeld>;
}

export async function run(
  context: Context,
  operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const name = operand(operands, 0, "name");
  if (wantsExplain(operands, flags))
    return await (await import("./explain.ts")).one(context, "lock", name);
  const holdMs = flags.durationMs("hold");
  if (holdMs !== undefined) return await holdFor(context, operands, flags, holdMs);
  return await under(context, operands, flags, {
    primitive: "lock",
    acquire: (q, label, options) => q.lock(name, { label }).tryAcquire(options),
  });
}

export async function semaphore(
  context: Context,
  operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const name = operand(operands, 0, "name");
  if (wantsExplain(operands, flags))
    return await (await import("./explain.ts")).one(context, "semaphore", name);
  const permits = flags.integer("permits", 1);
  if (permits === undefined)
    throw fail("INVALID", {
      object: `semaphore ${name}`,
      what: "needs --permits",
      remedy: "Give the number of permits, as --permits 4.",
    });
  const weight = flags.integer("weight", 1);
  return await under(context, operands, flags, {
    primitive: "semaphore",
    acquire: (q, label, options) =>
      q.semaphore(name, { permits, label }).tryAcquire({ ...options, weight }),
  });
}

/** Whether the command line is `NAME explain`. After `--`, the word names a program to run. */
function wantsExplain([, word, ...rest]: readonly string[], flags: Flags): boolean {
  if (word !== "explain" || flags.on("separator")) return false;
  if (rest.length === 0 && HOLDING_FLAGS.every((name) => flags.text(name) === undefined))
    return true;
  throw fail("INVALID", {
    object: "explain",
    what: "takes no values, and no flags for holding",
    remedy: "Leave them out. To run a program called explain, put -- in front of it.",
  });
}

async function under(
  context: Context,
  operands: readonly string[],
  flags: Flags,
  wanted: Wanted,
): Promise<ExitCode> {
  const [name = "", ...command] = operands;
  const waitMs = flags.integer("wait-ms");
  const killAfterMs = flags.delayMs("kill-after-ms") ?? KILL_AFTER_MS;
  const label = labelOf(command, flags);
  return await connected(
    context,
    async (q) => {
      const answer = await wanted.acquire(q, label, {
        waitMs: waitMs ?? Infinity,
        signal: context.interrupt,
      });
      if (!answer.ok) return notAcquired(context, answer);
      try {
        return command.length === 0
          ? await hold(context, wanted.primitive, name, answer)
          : await runHolding(context, name, answer, command, killAfterMs);
      } finally {
        await answer.release();
      }
    },
    sessionTtl(flags),
  );
}

/**
 * Holds a lock for a fixed time, however short the command runs: another host that comes later in that time does not run it
 * again. The command is stopped when the time is over.
 */
async function holdFor(
  context: Context,
  operands: readonly string[],
  flags: Flags,
  holdMs: number,
): Promise<ExitCode> {
  if ((flags.integer("wait-ms") ?? 0) > 0 || flags.text("ttl-ms") !== undefined)
    throw fail("INVALID", {
      object: "--hold",
      what: "cannot be combined with --wait-ms or --ttl-ms",
      remedy: "With --hold the command does not wait, and the lock is held for exactly that time.",
    });
  const killAfterMs = flags.delayMs("kill-after-ms") ?? KILL_AFTER_MS;
  const [name = "", ...command] = operands;
  return await connected(context, async (q) => {
    const { interrupt: signal, timeoutMs } = context;
    const sentAt = performance.now();
    const lock = q.lock(name, { label: labelOf(command, flags) });
    const lease = await lock.lease({ ttlMs: holdMs, signal, timeoutMs });
    if (!lease.ok) return notAcquired(context, lease);
    const { token, expiresAt } = lease;
    if (command.length === 0) {
      const until = expiresAt.toISOString();
      if (context.terminal.format === "json")
        context.terminal.json({ acquired: true, lock: name, token, expiresAt: until });
      else context.terminal.line(`${name} is locked until ${until}, token ${token}`);
      return EXIT.ok;
    }
    const over = new AbortController();
    // Counted from before the request, so that it is never later than the end of the lease.
    const leftMs = sentAt + holdMs - performance.now();
    const timer = setTimeout(() => over.abort(outlasted(name)), leftMs);
    try {
      return await runHolding(context, name, { token, signal: over.signal }, command, killAfterMs);
    } catch (error) {
      // The command never started: another host may run it.
      await lock.releaseLease(lease.id, { timeoutMs });
      throw error;
    } finally {
      clearTimeout(timer);
    }
  });
}

function outlasted(name: string): Error {
  return fail("EXPIRED", {
    object: `lock ${name}`,
    what: "the time of --hold is over and the command was still running",
    remedy: "Give a longer --hold.",
  });
}

function labelOf(command: readonly string[], flags: Flags): string | undefined {
  const text = command.length === 0 ? undefined : command.join(" ").slice(0, 64);
  return flags.text("label") ?? text;
}

function notAcquired({ terminal }: Context, { reason, why }: NotHeld): ExitCode {
  if (terminal.format === "json") terminal.json({ acquired: false, reason, why });
  else terminal.note(`not acquired: ${why}`);
  return EXIT.no;
}

async function hold(
  context: Context,
  primitive: Wanted["primitive"],
  name: string,
  held: Held,
): Promise<ExitCode> {
  if (context.terminal.format === "json")
    context.terminal.json({ acquired: true, [primitive]: name, token: held.token });
  else context.terminal.line(`holding ${name}, token ${held.token}; ^C releases`);
  return await holding(context, held.signal);
}
