/**
 * `quorate lock NAME [-- COMMAND…]` and `quorate semaphore` hold a lock or permit while COMMAND
 * runs, or until interrupted.
 *
 * Invariants:
 * - I1 COMMAND starts only after the lock or permit is acquired.
 * - I2 The lock or permit is released only after COMMAND has exited.
 */
import { fail } from "../../base/errors.ts";
import type {
  AcquireOptions,
  ContenderOptions,
  NotHeld,
} from "../../mechanisms/selection/contention/api.ts";
import type { Held as Acquired } from "../../mechanisms/kit/holds/session-hold.ts";
import { withPrimitives, type Context, holderOptions } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { type Held, runHolding } from "../run-under-lock.ts";
import { holdUntilInterrupted } from "../waiting.ts";
import { runMethodForm } from "./method-form.ts";
import type { Primitives } from "../../sdk/quorate.ts";

const KILL_AFTER_MS = 1000;

/** The lock or semaphore to acquire. */
interface Target {
  readonly primitive: "lock" | "semaphore";
  acquire(
    q: Primitives,
    caller: ContenderOptions,
    options: AcquireOptions,
  ): Promise<Acquired | NotHeld>;
}

export async function run(
  context: Context,
  operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const [name = ""] = operands;
  const code = await runMethodForm("lock", context, operands, flags);
  if (code !== undefined) return code;
  const holdMs = flags.durationMs("hold");
  if (holdMs !== undefined) return await holdFor(context, operands, flags, holdMs);
  return await acquireAndRun(context, operands, flags, {
    primitive: "lock",
    acquire: (q, caller, options) => q.lock(name, caller).tryAcquire(options),
  });
}

export async function semaphore(
  context: Context,
  operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const [name = ""] = operands;
  const code = await runMethodForm("semaphore", context, operands, flags);
  if (code !== undefined) return code;
  const permits = flags.integer("permits", 1);
  if (permits === undefined)
    throw fail("INVALID", {
      object: `semaphore ${name}`,
      what: "needs --permits",
      remedy: "Give the number of permits, as --permits 4.",
    });
  const weight = flags.integer("weight", 1);
  return await acquireAndRun(context, operands, flags, {
    primitive: "semaphore",
    acquire: (q, caller, options) =>
      q.semaphore(name, { permits, ...caller }).tryAcquire({ ...options, weight }),
  });
}

async function acquireAndRun(
  context: Context,
  operands: readonly string[],
  flags: Flags,
  target: Target,
): Promise<ExitCode> {
  const [name = "", ...command] = operands;
  const waitMs = flags.integer("wait-ms");
  const killAfterMs = flags.delayMs("kill-after-ms") ?? KILL_AFTER_MS;
  const caller = { label: labelOf(command, flags), slowMs: flags.integer("slow-ms", 1) };
  return await withPrimitives(
    context,
    async (q) => {
      const result = await target.acquire(q, caller, {
        waitMs: waitMs ?? Infinity,
        signal: context.interrupt,
      });
      if (!result.ok) return notAcquired(context, result);
      try {
        return command.length === 0
          ? await hold(context, target.primitive, name, result)
          : await runHolding(context, name, result, command, killAfterMs);
      } finally {
        await result.release();
      }
    },
    holderOptions(flags),
  );
}

/**
 * Holds a lock for a fixed time, even if the command exits earlier. This keeps a host that starts
 * late from running the command again. A command that runs too long is stopped before the time
 * expires.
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
  const killAfterMs = Math.min(flags.delayMs("kill-after-ms") ?? KILL_AFTER_MS, holdMs / 2);
  const [name = "", ...command] = operands;
  const use = async (q: Primitives): Promise<ExitCode> => {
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
    const expiry = new AbortController();
    // Count from just before the lock was requested, so that SIGKILL is due no later than the
    // lease's expiry.
    const leftMs = Math.max(0, sentAt + holdMs - killAfterMs - performance.now());
    const timer = setTimeout(() => expiry.abort(holdExpiredError(name)), leftMs);
    try {
      return await runHolding(
        context,
        name,
        { token, signal: expiry.signal },
        command,
        killAfterMs,
      );
    } catch (error) {
      // The command never started, so let another host run it.
      await lock.releaseLease(lease.id, { timeoutMs });
      throw error;
    } finally {
      clearTimeout(timer);
    }
  };
  return await withPrimitives(context, use, { creates: true });
}

function holdExpiredError(name: string): Error {
  return fail("EXPIRED", {
    object: `lock ${name}`,
    what: "the command was stopped, because the --hold time was about to expire",
    remedy: "Give a longer --hold.",
  });
}

/**
 * Defaults to the program's name. Other clients see the label, so it omits arguments and the values
 * of variables, which can contain a password.
 */
function labelOf(command: readonly string[], flags: Flags): string | undefined {
  return flags.text("label") ?? command[0]?.match(/^[^\s=]{1,64}/)?.[0];
}

function notAcquired({ terminal }: Context, { reason, why }: NotHeld): ExitCode {
  if (terminal.format === "json") terminal.json({ acquired: false, reason, why });
  else terminal.note(`not acquired: ${why}`);
  return EXIT.no;
}

async function hold(
  context: Context,
  primitive: Target["primitive"],
  name: string,
  held: Held,
): Promise<ExitCode> {
  if (context.terminal.format === "json")
    context.terminal.json({ acquired: true, [primitive]: name, token: held.token });
  else context.terminal.line(`holding ${name}, token ${held.token}; ^C releases`);
  return await holdUntilInterrupted(context, held.signal);
}
