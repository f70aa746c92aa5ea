/** Runs the programs of the locks' swarm. Its promises are in `swarm-promises.ts`. */
import type { Held, Leadership, LockExplanation, Primitives } from "../../../../src/sdk/index.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { Process, World } from "../../swarm/world.ts";
import {
  type Action,
  type Ask,
  FEATURES,
  generate,
  type ObjectName,
  type Program,
} from "./swarm-program.ts";
import {
  type Call,
  checkError,
  checkGrant,
  disagreement,
  holds,
  LEASE_MS,
  RECOVERY_MS,
  usesPermits,
} from "./swarm-promises.ts";
import { checkFound, checkWait, NAMES, SLOW_MS } from "./swarm-views.ts";

const CALLS_MAX = 300;
const DRAIN_MS = 400_000;

class Run {
  readonly calls: Call[] = [];
  readonly processes: Process[] = [];
  readonly #world: World;
  readonly #options: Program["options"];
  readonly #tokens = new Map<ObjectName, number>();
  readonly #views = new Map<ObjectName, LockExplanation>();
  readonly #closed = new Set<Process>();
  /** The holds whose work has returned. */
  readonly #finished = new Set<Held | Leadership>();
  readonly #killed = new Set<Process>();

  constructor(world: World, options: Program["options"]) {
    [this.#world, this.#options] = [world, options];
  }

  #election(q: Primitives, label?: string) {
    return q.election("e", { label, etcdName: this.#options.etcdName });
  }

  #handle(q: Primitives, { objects, label, permits = 1 }: Pick<Call, "objects"> & Partial<Call>) {
    const [object = "a"] = objects;
    const [name, options] = [NAMES[object], { label, slowMs: SLOW_MS }];
    const names = objects.map((each) => NAMES[each]);
    if (names.length > 1) return q.locks(names, options);
    if (object === "r") return q.rwlock(name, options);
    return object === "s" ? q.semaphore(name, { ...options, permits }) : q.lock(name, options);
  }

  #explain(object: ObjectName): Promise<LockExplanation> {
    return (this.#leases([object]) as { explain(): Promise<LockExplanation> }).explain();
  }

  #leases(objects: readonly ObjectName[]) {
    const { q } = this.#world;
    return objects[0] === "e" ? this.#election(q) : this.#handle(q, { objects });
  }

  #isAwake({ isKilled, pausedUntil }: Process): boolean {
    return !isKilled && pausedUntil <= this.#world.now();
  }

  #latest(back: number, applies: (call: Call) => boolean): Call | undefined {
    const some = this.calls.filter((call) => this.#isAwake(call.process) && applies(call));
    return some.at(-1 - (back % some.length));
  }

  async ask(objects: readonly ObjectName[], given: Ask): Promise<void> {
    const world = this.#world;
    const isElection = objects[0] === "e";
    const method =
      isElection && given.method === "lease" && this.#options.etcdName ? undefined : given.method;
    const canNest = (call: Call): boolean => call.objects[0] !== "e" && call.hold !== undefined;
    const parent =
      given.within === undefined || isElection || method === "lease"
        ? undefined
        : this.#latest(given.within, (call) => canNest(call) && holds(world, call));
    const process = parent?.process ?? (this.processes[given.process ?? 0] as Process);
    if (!this.#isAwake(process) || this.calls.length >= CALLS_MAX) return;
    const permits = given.permits ?? this.#options.permits ?? 2;
    const open = this.calls.filter(({ state }) => state !== "ended");
    // "The number from the latest call applies to all processes". The test cannot see which call
    // reaches the backend last. On a real backend, that may be one that has just timed out.
    const recent = this.calls.filter(({ askedAt }) => world.now() < askedAt + world.slackMs - 1);
    const rivals = [...open, ...recent].filter(usesPermits);
    const inForce = this.#views.get("s")?.permits ?? 0;
    const label = `${objects.join("")}${this.calls.length}`;
    const call: Call = {
      ...given,
      ...(isElection && method !== "lease" && { waitMs: undefined }),
      ...(method === "lead" && { timeoutMs: undefined }),
      ...{ method, objects, label, value: label, process, parent, permits, state: "waits" },
      weight: Math.min(given.weight ?? 1, permits),
      permitsMax: Math.max(permits, inForce, ...rivals.map((each) => each.permits)),
      askedAt: world.now(),
      stop: new AbortController(),
    };
    if (usesPermits(call))
      for (const each of open) each.permitsMax = Math.max(each.permitsMax, permits);
    this.calls.push(call);
    if (given.abortsEarly === true) queueMicrotask(() => call.stop.abort());
    try {
      const result = (await this.#send(call)) as { ok?: boolean; why?: string } | undefined;
      // "`run` and `tryRun` throw an indefinite `LOST` if the lock was lost before your function returned."
      const isWhole = method !== "run" || isElection || call.wasLost !== true;
      world.check("success-means-held", isWhole, () => label);
      if (result?.ok !== false) return;
      world.check("refusals-run-nothing", method !== "run" || call.hold === undefined, () => label);
      world.note(`${label} is refused`, (call.why = result.why));
      const isDue = world.now() + 1 >= call.askedAt + (call.waitMs ?? Infinity);
      world.check("refusals-wait", isDue, () => label);
    } catch (error) {
      world.note(`${label} throws ${String(error)}`);
      // Nobody sees the errors of a killed process.
      if (!this.#killed.has(process)) checkError(world, this.calls, call, error);
    } finally {
      call.state = "ended";
    }
  }

  async #send(call: Call): Promise<unknown> {
    const { objects, process, method, timeoutMs, waitMs, value } = call;
    const { signal } = call.stop;
    const work = (hold: Held | Leadership): Promise<void> => this.#work(call, hold);
    const own = {
      ...(objects[0] === "e" && { value }),
      ...(objects[0] === "r" && { mode: call.mode }),
      ...(objects[0] === "s" && { weight: call.weight }),
    };
    const election = this.#election(process.q, call.label);
    const handle = this.#handle(process.q, call);
    if (method === "lease") {
      const ttlMs = call.holdMs ?? LEASE_MS;
      const options = { ...own, ttlMs, signal, timeoutMs, waitMs: waitMs ?? Infinity };
      const lease = await (objects[0] === "e" ? election : handle).lease(options);
      if (!lease.ok) return lease;
      Object.assign(call, { lease, expiresAt: lease.expiresAt.getTime() });
      await new Promise<void>((resolve) => this.#grant(call, resolve));
      // The next holder may begin before the reply arrives.
      call.expiresAt = 0;
      return void (await this.#leases(call.objects).releaseLease(lease.id));
    }
    if (method === "lead") return await election.lead(work, { signal, value });
    if (objects[0] === "e") {
      await using leadership = await election.campaign({ signal, timeoutMs, value });
      return await work(leadership);
    }
    const isLock = objects.length === 1 && "abc".includes(objects[0] ?? "");
    const within = call.parent?.hold as Held | undefined;
    const options = {
      ...own,
      ...(isLock && { revocable: call.revocable }),
      signal,
      timeoutMs,
      within,
    };
    const lock = handle as ReturnType<Primitives["locks"]>;
    if (method === "run")
      return await (waitMs === undefined
        ? lock.run(work, options)
        : lock.tryRun(work, { ...options, waitMs }));
    await using held = await (waitMs === undefined
      ? lock.acquire(options)
      : lock.tryAcquire({ ...options, waitMs }));
    return held.ok ? await work(held) : held;
  }

  #grant(call: Call, finish: () => void): void {
    Object.assign(call, { state: "holds", finish, heldAt: this.#world.now() });
    this.#world.note(`${call.label} holds`);
    this.#world.check("handover-is-final", call.hasHandedOver !== true, () => call.label);
    checkGrant(this.#world, this.calls, call, this.#tokens);
  }

  /** Holds until `holdMs`, a step or the signal ends it. Keeps the hold while a nested call waits. */
  async #work(call: Call, hold: Held | Leadership): Promise<void> {
    const { process, label } = call;
    const finished = new AbortController();
    Object.assign(call, {
      hold,
      value: label,
      ...(call.method === "lead" && { isDeleted: false }),
    });
    this.#grant(call, () => finished.abort());
    hold.signal.addEventListener("abort", () => finished.abort());
    try {
      await process.sleep(call.holdMs ?? Infinity, finished.signal).catch(() => {});
      const isNeeded = ({ parent, state }: Call): boolean => parent === call && state === "waits";
      for (let ms = 20; this.calls.some(isNeeded) && !this.#closed.has(process); ms *= 1.5)
        await process.sleep(Math.ceil(ms));
      if (call.method === "lead" && !hold.signal.aborted)
        await (hold as Leadership).proclaim(label);
    } finally {
      call.wasLost = hold.remainingMs() === 0;
      this.#finished.add(hold);
      call.state = call.method === "lead" ? "waits" : "ended";
    }
  }

  async act({ do: action, back, ms }: Action): Promise<void> {
    const world = this.#world;
    const isHeld = (call: Call): boolean => holds(world, call);
    const call = this.#latest(back, (each) => {
      if (action === "abort") return each.state === "waits" || each.method === "lead";
      if (action === "release") return each.state === "holds";
      if (action === "extend") return each.lease !== undefined && isHeld(each);
      if (action === "release-one") return !!each.lease && isHeld(each) && each.objects.length > 1;
      if (action === "delete") return each.hold !== undefined && isHeld(each);
      const isKept = this.calls.some(({ parent, state }) => parent === each && state === "waits");
      return isHeld(each) && !isKept && action in (each.hold ?? {});
    });
    if (call === undefined) return;
    world.note(`${action} ${call.label}`);
    const [hold, id] = [call.hold as Leadership, call.lease?.id ?? ""];
    // "Throws like `assertHeld` if the hold has ended." Its work or a pause can end it.
    const checkEnded = (error: unknown): void => {
      const { code = "" } = error as { code?: string };
      const isReleased = this.#finished.has(hold) && ["CANCELLED", "LOST"].includes(code);
      const isLost = call.process.pausedUntil >= call.askedAt && ["LOST", "EXPIRED"].includes(code);
      const hasCause = hold.remainingMs() === 0 && (isReleased || isLost);
      world.check("errors-have-causes", hasCause, () => String(error));
    };
    if (action === "abort") call.stop.abort();
    else if (action === "release") call.finish?.();
    else if (action === "delete") {
      call.isDeleted = true;
      await world.wait("delete", world.q.kv.delete(hold.key));
    } else if (action === "handover") {
      const handed = hold.handover({ waitMs: ms % 1_000 }).catch(checkEnded);
      call.hasHandedOver = (await world.wait("handover", handed))?.ok;
    } else if (action === "proclaim") {
      const proclaimed = hold.proclaim((call.value = `${call.label} ${ms}`));
      await world.wait("proclaim", proclaimed).catch(checkEnded);
    } else if (action === "extend") {
      call.expiresAt = Math.min(call.expiresAt ?? 0, world.now() + ms);
      const result = await world.wait("extend", this.#leases(call.objects).extendLease(id, ms));
      world.check("leases-extend", result.ok, () => call.label);
      if (result.ok) call.expiresAt = result.expiresAt.getTime();
    } else {
      const released = this.#leases(call.objects.slice(0, 1));
      call.objects = call.objects.slice(1);
      const { ok } = await world.wait("releaseLease", released.releaseLease(id));
      world.check("leases-release", ok, () => call.label);
    }
  }

  async revoke(object: ObjectName): Promise<void> {
    const world = this.#world;
    const call = this.calls.find((each) => each.objects.includes(object) && holds(world, each));
    const { hold } = call ?? {};
    const lock = world.q.lock(NAMES[object]);
    // No holder has the token 0.
    const stale = await world.wait("revoke", lock.revoke({ reason: "swarm", ifToken: 0 }));
    world.check("revoke-aborts", !stale.ok, () => "it has asked a holder with another token");
    const { ok } = await world.wait(
      "revoke",
      lock.revoke({ reason: "swarm", ifToken: hold?.token }),
    );
    // "Works only if the holder acquired with `revocable`." Leases and `q.locks` lack that option.
    if (call?.revocable !== true || call.objects.length > 1 || hold === undefined) return;
    const hasAborted = await world.until(() => hold.signal.aborted, 50);
    world.check("revoke-aborts", hasAborted, () => `${call.label}, with ok: ${ok}`);
  }

  async fault(kind: "close" | "kill" | "pause", at: number, ms: number): Promise<void> {
    const [world, process] = [this.#world, this.processes[at] as Process];
    if (!this.#isAwake(process)) return;
    if (kind === "pause") return void process.pause(ms);
    if (kind === "kill" && !process.kill()) return;
    this.#closed.add(process);
    const goneAt = world.now() + (kind === "kill" ? RECOVERY_MS : 0);
    for (const call of this.calls)
      if (call.process === process) Object.assign(call, { goneAt, wasKilled: kind === "kill" });
    if (kind === "kill") this.#killed.add(process);
    else await world.wait("close", process.close());
    process.isKilled = true;
    this.processes[at] = await world.wait("start", world.start());
  }

  /** Waits until `explain` of each object agrees with the calls. */
  async settle(): Promise<void> {
    const world = this.#world;
    let problem: string | undefined;
    const agrees = async (): Promise<boolean> => {
      const objects = [...new Set(this.calls.flatMap((call) => call.objects))];
      for (const object of objects) {
        const beganAt = world.now();
        const view = await world.wait("explain", this.#explain(object));
        checkWait(world, this.calls, view, beganAt);
        this.#views.set(object, view);
      }
      problem = objects
        .map((each) => disagreement(world, this.calls, each, this.#views))
        .find(Boolean);
      return problem === undefined;
    };
    for (;;) {
      const [events, { stallMs }] = [world.log.length, world];
      if (await world.until(agrees, 200 + 4 * stallMs)) return;
      // On a real backend, a read takes time. It proves nothing while holds begin and end.
      const isBusy = !world.isExact && (world.log.length > events || world.stallMs > stallMs);
      if (!isBusy) return world.check("views-agree", false, () => problem ?? "");
    }
  }

  /** Searches for one of the objects. A random choice would change the program. */
  async find(): Promise<void> {
    const [world, objects] = [this.#world, [...this.#views.keys()]];
    const object = objects[world.log.length % objects.length];
    if (object === undefined) return;
    const explain = (): Promise<LockExplanation> => this.#explain(object);
    await world.wait("find", checkFound(world, this.calls, object, explain));
  }

  /** Checks the reason of a call that was refused at once. This needs virtual time. */
  checkRefusal(call: Call | undefined, before: LockExplanation | undefined): void {
    const world = this.#world;
    if (call?.why === undefined || call.waitMs !== 0 || before === undefined) return;
    const { waiting, permits } = this.#views.get(call.objects[0] ?? "a") ?? before;
    // The test knows the queue that the call saw only if there is one, and it has not changed.
    if (!world.isExact || call.objects.length > 1) return;
    if (waiting !== before.waiting || permits !== before.permits) return;
    const told = Number(/(\d+) waiting$/.exec(call.why)?.[1] ?? 0);
    world.check("refusals-are-true", told === waiting, () => `${call.why}, but ${waiting} wait`);
  }

  viewOf(object: ObjectName | undefined): LockExplanation | undefined {
    return object && this.#views.get(object);
  }
}

async function run(world: World, { options, steps }: Program): Promise<void> {
  const state = new Run(world, options);
  const { calls, processes } = state;
  for (let i = 0; i < 3; i++) processes.push(await world.start());
  for (const step of steps) {
    const [count, startedAt] = [calls.length, world.now()];
    const before = step.do === "ask" ? state.viewOf(step.objects[0]) : undefined;
    if (step.do === "ask")
      for (let i = 0; i < (step.options.times ?? 1); i++)
        state.ask(step.objects, step.options).catch(() => {});
    else if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "revoke") await state.revoke(step.object);
    else if ("process" in step) await state.fault(step.do, step.process, step.ms);
    else await state.act(step);
    await world.advance(0);
    await state.settle();
    if (calls.length === count + 1 && world.now() === startedAt)
      state.checkRefusal(calls.at(-1), before);
    await state.find();
  }
  // Each hold now ends as soon as its nested calls allow. So each wait must end too.
  const isOpen = (call: Call): boolean => call.state !== "ended" && !call.process.isKilled;
  const hasDrained = (): boolean => {
    for (const call of calls) if (call.state === "holds") call.finish?.();
    return !calls.some(isOpen);
  };
  const progress = (): number => calls.filter(isOpen).length;
  while (!hasDrained()) {
    const open = progress();
    const hasMoved = await world.until(() => hasDrained() || progress() < open, DRAIN_MS);
    const labels = (): string[] => calls.filter(isOpen).map(({ label }) => label);
    world.check("waits-end", hasMoved, () => labels().join());
    if (!hasMoved) return;
  }
  await state.settle();
  await state.find();
}

swarmTest("[SEL-10] [SEL-11] [RWL-1] [SEM-1] [ELE-3] [DLK-1] holds exclude, and each wait ends", {
  features: FEATURES,
  generate,
  run,
});
