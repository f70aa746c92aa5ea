/**
 * `quorate elect NAME [VALUE]` campaigns and then leads until interrupted. With `--observe`, it
 * prints each leader instead.
 *
 * Invariants:
 * - I1 The command resigns before it exits.
 * - I2 The exit code is 5 if leadership is lost.
 */
import { withPrimitives, type Context, holderOptions } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { escapeText } from "../explain-format.ts";
import { holdUntilInterrupted, keepAlive, untilAborted } from "../waiting.ts";
import type { LockParty } from "../../mechanisms/selection/contention/explain.ts";
import { runMethodForm } from "./method-form.ts";
import type { Primitives } from "../../sdk/quorate.ts";

export async function run(
  context: Context,
  operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const [name = ""] = operands;
  const code = await runMethodForm("elect", context, operands, flags);
  if (code !== undefined) return code;
  if (flags.on("observe")) {
    const events = flags.integer("events", 1) ?? Infinity;
    return await withPrimitives(context, (q) => observe(context, q, name, events));
  }
  return await withPrimitives(
    context,
    (q) => lead(context, q, name, operands[1]),
    holderOptions(flags),
  );
}

async function lead(
  context: Context,
  q: Primitives,
  name: string,
  value: string | undefined,
): Promise<ExitCode> {
  const leadership = await q.election(name).campaign({ value, signal: context.interrupt });
  try {
    const { token } = leadership;
    if (context.terminal.format === "json")
      context.terminal.json({ leads: true, election: name, token });
    else context.terminal.line(`leading ${name}, token ${token}; ^C resigns`);
    return await holdUntilInterrupted(context, leadership.signal);
  } finally {
    await leadership.resign();
  }
}

async function observe(
  context: Context,
  q: Primitives,
  name: string,
  events: number,
): Promise<ExitCode> {
  using _alive = keepAlive();
  context.terminal.note(`observing ${name}; ^C ends`);
  const leaders = q.election(name).observe({ signal: context.interrupt });
  // An interrupt must stop the command even before the first reply arrives.
  const interrupted = untilAborted(context.interrupt);
  for (let seen = 0; seen < events; seen++) {
    const next = await Promise.race([leaders.next(), interrupted]);
    if (next === undefined || next.done === true) break;
    print(context, name, next.value);
  }
  return EXIT.ok;
}

function print(context: Context, name: string, leader: LockParty | undefined): void {
  if (context.terminal.format === "json")
    context.terminal.json({ election: name, leader: leader ?? null });
  else if (leader === undefined) context.terminal.line(`${name} has no leader`);
  else {
    const { who, token, value } = leader;
    const suffix = value === undefined ? "" : `, value ${escapeText(value)}`;
    context.terminal.line(`${name} is led by ${escapeText(who)}, token ${token}${suffix}`);
  }
}
