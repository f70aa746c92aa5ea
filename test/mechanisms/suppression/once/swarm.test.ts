/** Runs random programs of `once`: every kind of call, of work and of fault, on two keys. */
import {
  type OnceAttempt,
  type OnceHandle,
  type OnceOptions,
  type OnceRecord,
  QuorateError,
} from "../../../../src/sdk/index.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import { findItems } from "../../swarm/views.ts";
import type { Process, World } from "../../swarm/world.ts";
import {
  type CallOptions,
  DEFAULTS,
  FEATURES,
  generate,
  PROCESSES,
  type Program,
  type Step,
} from "./swarm-program.ts";
import { type Attempt, type Call, KeyHistory } from "./swarm-promises.ts";

const THROWN = new Error("the work has failed");
const ROLLBACK = new Error("the caller rolls back");
/** More than all the work of a program takes, one piece after the other. */
const DRAIN_MS = 50 * 3 * 300_000;
/** `once` accepts longer keys than `q.find` does. */
const FOUND_BYTES_MAX = 512;

type CallStep = Step & { readonly do: "run" | "begin" };

class Run {
  readonly #world: World;
  readonly #policy: OnceOptions & { readonly claimMs: number };
  readonly #operator: OnceHandle;
  readonly #keys = new Map<string, KeyHistory>();
  readonly #processes: (Process | undefined)[] = [];
  /** The calls that have not ended, with their processes. */
  readonly #open = new Map<Promise<void>, { readonly process: Process; readonly call: Call }>();
  /** With `tx`, "a crash rolls the work back". */
  readonly #rollbacks: { readonly process: Process; readonly run: () => void }[] = [];
  #values = 0;

  constructor(world: World, { options }: Program) {
    this.#world = world;
    this.#policy = { ...DEFAULTS, ...options, claimMs: options.claimMs ?? DEFAULTS.claimMs };
    this.#operator = world.q.once("o", this.#policy);
  }

  async step(step: Step): Promise<void> {
    const world = this.#world;
    world.note("step", step);
    if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "resolve") await this.#resolve(step.key, step.isRerun);
    else if (step.do === "delete") await this.#delete(step.key, step.isAll);
    else if ("key" in step) await this.#start(step);
    else await this.#disturb(step);
    for (const [key, history] of this.#keys) {
      const known = history.result;
      history.checkRecord(known, await world.wait("get", this.#operator.get(key)));
    }
    if ("key" in step) await world.wait("find", this.#checkFound(step.key, world.isExact));
  }

  /** Unless `isQuiet`, a record can change and change back between two reads. */
  async #checkFound(key: string, isQuiet: boolean): Promise<void> {
    if (Buffer.byteLength(key) > FOUND_BYTES_MAX) return;
    const [world, history] = [this.#world, this.#keys.get(key)];
    const [known, before] = [history?.result, await this.#operator.get(key)];
    const [items, after] = [await findItems(world, key), await this.#operator.get(key)];
    if (items === undefined) return;
    const found = items.map(({ kind, name, id, state }) => `${kind} ${name} ${id} ${state}`).join();
    const shows = (state: string | undefined): boolean =>
      found === (state === undefined ? "" : `once o ${key} ${state}`);
    const isDone = known !== undefined && history?.result === known;
    const isSteady = isQuiet && JSON.stringify(before) === JSON.stringify(after);
    const isTrue = (!isDone || shows("done")) && (!isSteady || shows(before?.state));
    world.check("find-is-true", isTrue, () => JSON.stringify({ items, before, known }));
  }

  /** Every call ends, the views agree, and a healthy process gets a result for each key. */
  async drain(): Promise<void> {
    const world = this.#world;
    const live = [...this.#open].filter(([, { process }]) => !process.isKilled);
    await world.wait("the open calls", Promise.all(live.map(([ended]) => ended)), DRAIN_MS);
    const listed = async (): Promise<OnceRecord[]> => {
      const records = [];
      for await (const record of this.#operator.list()) records.push(record);
      return records;
    };
    const isQuiet = async (): Promise<boolean> =>
      (await world.wait("list", listed())).every(({ state }) => state !== "running");
    // The last request of a killed process may still be on its way.
    await world.advance(10);
    world.check(
      "claims-end",
      await world.until(isQuiet, this.#policy.claimMs),
      () => "a key stays running",
    );
    const views = async () =>
      [await listed(), await this.#operator.explain(), await listed()] as const;
    const [records, { keys, unknown }, later] = await world.wait("explain", views());
    const held = records.filter((each) => each.state === "unknown" && each.deleteAt === undefined);
    // "Its count of all keys includes expired ones until they are deleted".
    const old = [...this.#keys.values()].filter(
      ({ calls }) => (calls[0]?.beganAt ?? Infinity) + this.#policy.keepMs <= world.now() + 1,
    );
    const keysMax = Math.min(this.#keys.size, records.length + old.length);
    const agree = later.length <= keys && keys <= keysMax && unknown === held.length;
    world.check("views-agree", agree, () => JSON.stringify({ records, keys, unknown }));
    const effectKeys = [...this.#keys.values()].flatMap(({ attempts }) => [
      ...new Set(attempts.map((each) => each.effectKey)),
    ]);
    world.check("effect-keys-differ", new Set(effectKeys).size === effectKeys.length, () =>
      effectKeys.join(),
    );
    for (const [key, history] of this.#keys) {
      await world.wait("find", this.#checkFound(key, true));
      await this.#resolve(key, true);
      const reply = await world.wait(
        "the last call",
        this.#operator
          .run(key, () => "last")
          .catch((error: unknown) => this.#allow(error, history)),
      );
      // "Reusing the key with a different payload is refused", and the last call has none.
      const hadPayload = history.calls.some(({ payload }) => payload !== undefined);
      const isUsable =
        reply === undefined || reply.ok || (reply.reason === "mismatch" && hadPayload);
      world.check("keys-recover", isUsable, () => JSON.stringify(reply));
    }
  }

  #historyOf(key: string): KeyHistory {
    const history = this.#keys.get(key) ?? new KeyHistory(this.#world, this.#policy);
    this.#keys.set(key, history);
    return history;
  }

  async #disturb(step: Step & { readonly do: "pause" | "kill" | "close" }): Promise<void> {
    const process = this.#processes[step.by];
    if (process === undefined || process.pausedUntil > this.#world.now()) return;
    if (step.do === "close") process.close().catch(() => {});
    else if (!(step.do === "pause" ? process.pause(step.ms) : process.kill())) return;
    for (const { call, process: owner } of this.#open.values()) {
      if (owner !== process) continue;
      call.faults.add(step.do);
      if (step.do === "kill") call.endedAt = this.#world.now();
    }
    for (const each of this.#rollbacks) if (each.process.isKilled) each.run();
    if (step.do !== "pause") this.#processes[step.by] = undefined;
    await this.#world.advance(0);
  }

  /** "Deletes a key that is done, as if `keepMs` had passed." */
  async #delete(key: string, isAll: boolean): Promise<void> {
    const [world, operator] = [this.#world, this.#operator];
    const keys = isAll ? [...this.#keys.keys()] : [key];
    const read = () => world.wait("get", Promise.all(keys.map((each) => operator.get(each))));
    const before = await read();
    // The promises about a call that overlaps a deletion are those of an expiry, which is tested.
    const isCalm = (each: string): boolean =>
      this.#historyOf(each).calls.every(
        ({ endedAt, faults }) => endedAt !== undefined && faults.size === 0,
      );
    if (
      !keys.every(isCalm) &&
      !(world.isExact && before.every((each) => each?.state === "running"))
    )
      return;
    world.note(
      "delete",
      await world.wait<unknown>("delete", isAll ? operator.deleteAll() : operator.delete(key)),
    );
    for (const [at, after] of (await read()).entries()) {
      const was = before[at];
      // On a real backend, a claim may still be given up in the background.
      if (was?.state === "running" && !world.isExact) continue;
      const mayExpire = (was?.deleteAt?.getTime() ?? Infinity) <= world.now() + 1;
      const isTrue =
        was?.state === "done" ? after === undefined : !was || mayExpire || after !== undefined;
      world.check("only-done-keys-are-deleted", isTrue, () => JSON.stringify({ was, after }));
      if (was?.state === "done") this.#keys.delete(keys[at] ?? "");
    }
  }

  async #resolve(key: string, isRerun: boolean): Promise<void> {
    const [world, history, result] = [this.#world, this.#historyOf(key), `v${++this.#values}`];
    const stale = this.#operator.resolve(key, { result: "stale" }, { ifMatch: "of no attempt" });
    const { ok } = await world.wait("resolve", stale);
    world.check("resolve-keeps-a-result", !ok, () => "resolve accepts another etag");
    // On a real backend, another attempt may begin between the two calls.
    const seen = world.isExact ? await world.wait("get", this.#operator.get(key)) : undefined;
    const [known, wasResolved] = [history.result, history.isResolved];
    history.isResolved = true;
    if (!isRerun) history.decided.add(result);
    const count = history.attempts.length;
    history.resolvedAt = Infinity;
    const reply = await world.wait(
      "resolve",
      this.#operator.resolve(key, isRerun ? "rerun" : { result }, { ifMatch: seen?.etag }),
    );
    const isAccepted = reply.ok || reply.reason !== "changed";
    world.check("resolve-keeps-a-result", isAccepted, () => "resolve refuses the current etag");
    history.resolvedAt = world.now();
    world.note("resolve", reply);
    const isFinal = known !== undefined && history.result === known;
    world.check(
      "resolve-keeps-a-result",
      !reply.ok || !isFinal,
      () => `resolve replaces ${String(known?.value)}`,
    );
    if (reply.ok) history.isResolved = true;
    else if (count === history.attempts.length) history.isResolved = wasResolved;
    if (!reply.ok) history.decided.delete(result);
  }

  async #start(step: CallStep): Promise<void> {
    const [world, history] = [this.#world, this.#historyOf(step.key)];
    const process = (this.#processes[step.by % PROCESSES] ??= await world.start());
    if (process.pausedUntil > world.now()) return;
    const { payload, waitMs, isAwaited } = step.options;
    const by = step.do === "run" ? process.name : "operator";
    const call = history.begin(
      by,
      payload,
      waitMs === undefined && this.#policy.inFlight !== "reject",
    );
    const ended = (
      step.do === "run" ? this.#run(step, process, call) : this.#claim(step, process, call)
    )
      .catch((error: unknown) => this.#allow(error, history, call))
      .catch((error: unknown) =>
        world.check("no-error", false, () => String((error as Error).stack)),
      )
      .catch(() => {})
      .finally(() => {
        call.endedAt = world.now();
        this.#open.delete(ended);
      });
    this.#open.set(ended, { process, call });
    await (isAwaited === true ? world.wait("a call", ended, DRAIN_MS) : world.advance(0));
  }

  /** Rethrows an error that has no documented cause. */
  #allow(error: unknown, history: KeyHistory, call?: Call): undefined {
    if (error === THROWN || error === ROLLBACK) return;
    // Nobody sees the errors of a dead process.
    if (call?.faults.has("kill") === true) return;
    // "The connection, handle or watch was closed earlier in this program." "The server or this
    // process is shutting down and accepts no new requests."
    const isClosing = QuorateError.is(error, "CLOSED") || QuorateError.is(error, "SHUTDOWN");
    if (isClosing && call?.faults.has("close") === true) return;
    // "If the result is not JSON data, this call and its duplicates throw `INVALID`".
    const isUnstorable =
      QuorateError.is(error, "INVALID") && error.message.includes("result is of type Map");
    if (isUnstorable && history.hasUnstorableResult) return;
    // "If the backend takes longer to reply than `claimMs`, `run` throws `TIMEOUT`."
    if (history.isSlow && String(error).includes("Raise claimMs"))
      return void call?.faults.add("pause");
    // To a paused process, "The backend did not respond within timeoutMs."
    if (QuorateError.is(error, "TIMEOUT") && call?.faults.has("pause") === true) return;
    throw error;
  }

  async #run({ key, options }: CallStep, process: Process, call: Call): Promise<void> {
    const [world, history] = [this.#world, this.#historyOf(key)];
    const { payload, waitMs } = options;
    const transaction =
      options.tx && this.#policy.onUnknown === "rerun" ? world.transaction : undefined;
    call.hasTx = transaction !== undefined;
    let [isOpen, isIntact] = [true, () => true];
    const work = async ({
      effectKey: given,
      attempt: number,
      signal,
      forget,
    }: OnceAttempt<string | PromiseLike<string>>): Promise<unknown> => {
      const effectKey = typeof given === "string" ? given : await given;
      isIntact = () => transaction !== undefined || !signal.aborted;
      // `claimMs` is "How long an unresponsive process keeps its claim." Its signal can abort only
      // once it runs again. A transaction keeps the key through a pause.
      const isPaused = (): boolean =>
        transaction === undefined && process.pausedUntil + 1 >= world.now();
      const isExclusive = (): boolean => isOpen && !process.isKilled && !isPaused() && isIntact();
      const attempt: Attempt = {
        call,
        value: `v${++this.#values}`,
        effectKey,
        number,
        isExclusive,
      };
      world.note("work", { ...attempt, call: undefined });
      history.start(attempt);
      await this.#work(attempt, process, options);
      if (options.forgets === true) forget();
      isOpen =
        transaction !== undefined && options.throws !== true && options.isUnstorable !== true;
      const wasIntact = isIntact();
      isIntact = () => wasIntact;
      if (options.throws === true) throw THROWN;
      history.hasUnstorableResult ||= options.isUnstorable === true;
      return options.isUnstorable === true ? new Map() : attempt.value;
    };
    const handle = process.q.once("o", this.#policy);
    const send = async (more: object) => {
      const reply = await handle.run(key, work, { payload, waitMs, ...more });
      world.note("reply", reply);
      history.checkReply(call, reply);
      return reply;
    };
    const confirm = (): void => {
      // After a fault, the reply does not show whether a throw or `forget` was stored in time.
      const isHealthy = call.faults.size === 0;
      if (call.attempt !== undefined) call.attempt.isConfirmed = isHealthy && isIntact();
    };
    const sent =
      transaction?.(async (tx) => {
        const crash = new Promise<never>((_, reject) => {
          this.#rollbacks.push({ process, run: () => reject(ROLLBACK) });
        });
        try {
          const reply = await Promise.race([send({ tx }), crash]);
          await Promise.race([process.sleep(options.openMs ?? 0), crash]);
          if (options.tx === "rollback") throw ROLLBACK;
          return reply;
        } catch (error) {
          if (call.attempt !== undefined) call.attempt.outcome = "undone";
          throw error;
        } finally {
          isOpen = false;
        }
      }) ?? send({});
    const reply = await sent.catch((error: unknown) => {
      if (error === THROWN && transaction === undefined) confirm();
      throw error;
    });
    confirm();
    const { attempt } = call;
    if (!reply.ok || reply.duplicate || attempt?.outcome !== "returned") return;
    // "Work that ends more than `keepMs` after its claim has expired returns its result without storing it."
    const since = attempt.isConfirmed === true ? attempt.workEndedAt : call.beganAt;
    history.confirm(reply.value, payload, since ?? 0);
  }

  /** Begins in `process`, and ends the claim from the operator's process. */
  async #claim({ key, options }: CallStep, process: Process, call: Call): Promise<void> {
    const [world, history, operator] = [this.#world, this.#historyOf(key), this.#operator];
    const { payload, waitMs } = options;
    const begun = await process.q.once("o", this.#policy).begin(key, { payload, waitMs });
    world.note("begun", begun);
    if (!begun.ok || begun.duplicate) return history.checkReply(call, begun);
    const { claimId, effectKey, attempt: number } = begun;
    let until = begun.expiresAt.getTime();
    const isExclusive = (): boolean => world.now() + 1 < until;
    if (!isExclusive()) {
      // "If the claim expires, the outcome is unknown." The reply must have been held up for that.
      world.check("claim-is-fresh", call.faults.has("pause") || history.isSlow, () => claimId);
      return void call.faults.add("pause");
    }
    const attempt: Attempt = { call, value: `v${++this.#values}`, effectKey, number, isExclusive };
    history.start(attempt);
    const checkLost = (isOk: boolean, deadline: number): void =>
      world.check(
        "claim-counts-until-its-deadline",
        isOk || world.now() + 1 >= deadline,
        () => `${attempt.value} is lost`,
      );
    if (options.extends === true) {
      await process.sleep(options.workMs ?? 0);
      const extended = await operator.extend(claimId);
      checkLost(extended.ok, until);
      if (extended.ok) until = extended.expiresAt.getTime();
    }
    await this.#work(attempt, process, options);
    const deadline = until;
    until = 0;
    const ended = await (options.forgets === true
      ? operator.forget(claimId)
      : options.throws === true
        ? operator.fail(claimId, THROWN)
        : operator.finish(claimId, attempt.value));
    world.note("ended", [attempt.value, ended]);
    checkLost(ended.ok, deadline);
    attempt.isConfirmed = ended.ok;
    if (ended.ok && attempt.outcome === "returned")
      history.confirm(attempt.value, payload, attempt.workEndedAt ?? 0);
  }

  async #work(attempt: Attempt, process: Process, options: CallOptions): Promise<void> {
    await process.sleep(options.workMs ?? 0);
    attempt.workEndedAt = this.#world.now();
    attempt.outcome =
      options.forgets === true ? "forgot" : options.throws === true ? "threw" : "returned";
  }
}

swarmTest("[ONC-1] [ONC-10] [ONC-15] [ONC-20] once keeps its promises when its features meet", {
  features: FEATURES,
  generate,
  run: async (world, program) => {
    const run = new Run(world, program);
    for (const step of program.steps) await run.step(step);
    await run.drain();
  },
});
