/**
 * `quorate up` runs a local cluster and shows its status until stopped. With `--chaos`, it injects
 * faults and reports them instead.
 *
 * Invariants:
 * - I1 On a normal exit, all member processes exit before this process does.
 * - I2 The terminal is restored on exit.
 */
import { randomInt } from "node:crypto";
import { resolve } from "node:path";
import { fail } from "../../base/errors.ts";
import { lockDirectory } from "../../host/directory-lock.ts";
import type { DirectoryLock } from "../../base/ports/disk.ts";
import type { Context, CommandHandler } from "../context.ts";
import { EXIT } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { MemberProcess } from "../up/processes.ts";
import {
  formatLine,
  computeStatuses,
  formatScreen,
  notReady,
  pollMembers,
  READY_TIMEOUT_MS,
  type MemberMetrics,
} from "../up/status.ts";
import { NODES_MAX, clusterUrl, loadOrCreatePlan } from "../up/plan.ts";

const EVERY_MS = 500;
const BETWEEN_FAULTS_MS = 3_000;

export const run: CommandHandler = async (context, _operands, flags) => {
  requireOneMode(flags);
  const everyMs = flags.delayMs("every-ms", 10);
  const updates = flags.integer("updates", 1) ?? Infinity;
  const faults = flags.integer("faults", 1) ?? Infinity;
  const seed = flags.integer("seed", 0, 2 ** 32 - 1) ?? randomInt(1_000_000);
  const nodes = flags.integer("nodes", 1, NODES_MAX);
  const directory = resolve(flags.text("data-dir") ?? ".quorate/up");
  const lock = await lockCluster(directory);
  try {
    const saved = await loadOrCreatePlan(directory, nodes);
    const plan = saved.map((each) => ({ ...each, etcdApi: flags.on("etcd-api") }));
    await lock.announce(clusterUrl(plan));
    if (flags.on("chaos")) {
      const { runChaos } = await import("../up/chaos.ts");
      await runChaos(context, plan, { seed, faults, everyMs: everyMs ?? BETWEEN_FAULTS_MS });
    } else {
      const members = plan.map((each) => new MemberProcess(each, plan));
      await runCluster(context, members, { everyMs: everyMs ?? EVERY_MS, updates });
    }
  } finally {
    await lock.release();
  }
  return EXIT.ok;
};

/** Throws INVALID for a flag that would have no effect. */
function requireOneMode(flags: Flags): void {
  const isChaos = flags.on("chaos");
  const unused = (isChaos ? ["updates"] : ["seed", "faults"]).find((name) => flags.has(name));
  if (unused === undefined) return;
  throw fail("INVALID", {
    object: `--${unused}`,
    what: isChaos ? "has no effect with --chaos" : "has an effect only with --chaos",
    remedy: isChaos ? "Use --faults." : "Add --chaos.",
  });
}

/**
 * Locks the cluster's directory. Throws DATA_DIR_IN_USE (definite) if the cluster is already
 * running.
 */
async function lockCluster(directory: string): Promise<DirectoryLock> {
  const lock = await lockDirectory(directory);
  if ("release" in lock) return lock;
  const { pid, url } = lock;
  throw fail("DATA_DIR_IN_USE", {
    object: `cluster in ${directory}`,
    what: url === "" ? "is already starting" : `is already running at ${url}`,
    holder: `quorate up (pid ${pid})`,
    remedy: "Connect to it, or start another cluster with --data-dir.",
    details: { pid, url },
  });
}

async function runCluster(
  context: Context,
  members: readonly MemberProcess[],
  options: DisplayOptions,
): Promise<void> {
  const keyboard = new Keyboard(members);
  try {
    for (const member of members) member.start();
    await show(context, members, keyboard, options);
  } finally {
    keyboard.close();
    await Promise.all(members.map((member) => member.end()));
  }
}

interface DisplayOptions {
  readonly everyMs: number;
  readonly updates: number;
}

async function show(
  context: Context,
  members: readonly MemberProcess[],
  keyboard: Keyboard,
  { everyMs, updates }: DisplayOptions,
): Promise<void> {
  const { terminal, interrupt } = context;
  const isScreen =
    terminal.format === "table" && process.stdout.isTTY === true && updates === Infinity;
  const stop = AbortSignal.any([interrupt, keyboard.quit]);
  const began = performance.now();
  let before: ReadonlyMap<string, MemberMetrics> = new Map();
  let isReady = false;
  let shown = 0;
  let last = "";
  if (isScreen) keyboard.listen();
  while (!stop.aborted && shown < updates) {
    const reported = await pollMembers(members);
    const found = computeStatuses(members, reported, before);
    before = reported;
    const hasLeader = found.some(({ role }) => role === "leader");
    if (!isReady && hasLeader && !isScreen)
      terminal.note(
        `a cluster of ${members.length} serves ${clusterUrl(members.map(({ plan }) => plan))}; ^C stops`,
      );
    if (!isReady && !hasLeader && performance.now() - began > READY_TIMEOUT_MS)
      throw notReady(members);
    isReady ||= hasLeader;
    if (isReady || isScreen) {
      shown++;
      if (terminal.format === "json") terminal.json({ members: found });
      else if (isScreen)
        process.stdout.write(`\x1b[H\x1b[2J${formatScreen(found, keyboard.selected)}`);
      else {
        const now = formatLine(found);
        // Without --updates, print the status line only when it has changed.
        if (now !== last || updates !== Infinity) terminal.line(now);
        last = now;
      }
    }
    if (shown < updates) await pause(everyMs, stop, keyboard);
  }
}

function pause(ms: number, stop: AbortSignal, keyboard: Keyboard): Promise<void> {
  return new Promise((done) => {
    const finish = (): void => {
      clearTimeout(timer);
      stop.removeEventListener("abort", finish);
      keyboard.onKey = (): void => {};
      done();
    };
    const timer = setTimeout(finish, ms);
    stop.addEventListener("abort", finish, { once: true });
    keyboard.onKey = finish;
    if (stop.aborted) finish();
  });
}

/** Handles the user's key presses. */
class Keyboard {
  readonly #members: readonly MemberProcess[];
  readonly #quit = new AbortController();
  #isListening = false;
  selected = 0;
  onKey: () => void = () => {};

  constructor(members: readonly MemberProcess[]) {
    this.#members = members;
  }

  get quit(): AbortSignal {
    return this.#quit.signal;
  }

  listen(): void {
    if (process.stdin.isTTY !== true) return;
    this.#isListening = true;
    process.stdout.write("\x1b[?1049h\x1b[?25l");
    process.stdin.setRawMode(true).resume().on("data", this.#onData);
  }

  close(): void {
    if (!this.#isListening) return;
    this.#isListening = false;
    process.stdin.off("data", this.#onData).setRawMode(false).pause();
    process.stdout.write("\x1b[?25h\x1b[?1049l");
  }

  readonly #onData = (bytes: Buffer): void => {
    for (const key of bytes.toString()) this.#handleKey(key);
    this.onKey();
  };

  #handleKey(key: string): void {
    const member = this.#members[this.selected];
    const digit = Number(key);
    if (key === "q" || key === "\x03") this.#quit.abort();
    else if (digit >= 1 && digit <= this.#members.length) this.selected = digit - 1;
    else if (key === "k" && member?.condition === "ended") member.start();
    else if (key === "k") void member?.kill();
    else if (key === "s" && member?.condition === "stopped") member.resume();
    else if (key === "s") member?.pause();
  }
}
