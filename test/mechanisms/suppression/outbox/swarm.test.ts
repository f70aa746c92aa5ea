/** Runs random programs of publishers, relays, receivers and operators against an outbox. */
import {
  define,
  type Message,
  type OutboxHandle,
  type Primitives,
  Snooze,
} from "../../../../src/sdk/index.ts";
import { deploymentSwarm, type Item } from "../../swarm/deployments.ts";
import { checkNeeds } from "../../swarm/refusals.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { Process, World } from "../../swarm/world.ts";
import {
  FEATURES,
  generate,
  type OutboxProgram,
  type RelayOptions,
  type Sending,
  type Step,
} from "./swarm-program.ts";
import { Promises, type Sent } from "./swarm-promises.ts";
import { checkViews } from "./swarm-views.ts";

interface Relay {
  readonly process: Process;
  readonly options: RelayOptions;
  readonly stop: AbortController;
  readonly done: Promise<void>;
}

const CONCURRENCY = 16;
/** A delay ends up to this much later than planned. */
const DELAY_STEP_MS = 100;

class Run {
  readonly #world: World;
  readonly #program: OutboxProgram;
  readonly #box: OutboxHandle<number>;
  readonly #promises: Promises;
  readonly #relays: Relay[] = [];
  #stopping = 0;

  constructor(world: World, program: OutboxProgram) {
    [this.#world, this.#program] = [world, program];
    this.#box = this.#open(world.q);
    this.#promises = new Promises(world, this.#box);
  }

  #open(q: Primitives): OutboxHandle<number> {
    const { timeoutMs, claimMs, options } = this.#program;
    // "If the outage outlasts `claimMs`, the signals of running handlers abort" (workers.md). A slow
    // reply on a busy machine must not count as one.
    const limits = { timeoutMs, claimMs: Math.max(claimMs, this.#world.slackMs) };
    const key = options.hasKey ? String : undefined;
    const retry = this.#retry(options.attempts);
    // The steps last for fractions and multiples of the timeout, so only some waits are slow.
    return q.outbox<number>("o", { ...limits, key, retry, slowMs: timeoutMs });
  }

  #retry(attempts: number | undefined) {
    return { attempts, minMs: this.#program.retryMs, maxMs: this.#program.retryMs };
  }

  async step(step: Step): Promise<void> {
    const [world, box, promises] = [this.#world, this.#box, this.#promises];
    world.note("step", step);
    if (step.do === "publish") await this.#publish(step.count, step.options);
    else if (step.do === "relay") await this.#relay(step.options);
    else if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "claim") await this.#claim(step);
    else if ("times" in step) for (let n = 0; n < step.times; n++) await this.#disturb(step.do);
    else if (step.do === "pause") {
      await box.pause();
      promises.pausedAt = Math.min(promises.pausedAt, world.now());
    } else if (step.do === "resume") {
      promises.pausedAt = Infinity;
      await box.resume();
    } else if (step.do === "delete") {
      promises.pausedAt = Infinity;
      await box.delete();
      for (const message of promises.sent) message.cancelledAt ??= world.now();
      world.check("delete-is-true", (await promises.look()).length === 0, () => "some are left");
    } else if (!("which" in step)) {
      for (const message of promises.sent) promises.retries(message);
      await box.retryAll();
    } else if (step.do === "cancel" || step.do === "retry") {
      const message = promises.sent[step.which % promises.sent.length];
      if (message !== undefined) await this.#change(step.do, message);
    } else {
      const [relay] = this.#relays.splice(step.which % this.#relays.length, 1);
      if (relay && (step.do !== "kill" || !relay.process.kill())) this.#stop(relay, step.do);
    }
    await world.advance(2);
  }

  #stop({ process, stop, done }: Relay, how: Step["do"]): void {
    if (how === "close") void process.close();
    else stop.abort();
    this.#stopping++;
    void done.then(() => this.#stopping--);
  }

  async #publish(count: number, sending: Sending): Promise<readonly Sent[]> {
    const [{ transaction }, { sent }] = [this.#world, this.#promises];
    const { key, attempts = this.#program.options.attempts } = sending;
    const { hasKey } = this.#program.options;
    const tx = transaction && sending.tx;
    for (let n = 0; n < count; n++) {
      const [payload, id] = [sent.length, `m${sent.length}`];
      const facts = {
        key: key ?? (hasKey ? String(payload) : undefined),
        sentAt: this.#world.now(),
      };
      sent.push({ ...sending, ...facts, id, attempts, tx, token: 0, runs: 0 });
      const retry = sending.attempts === undefined ? undefined : this.#retry(attempts);
      const options = { id, key, retry };
      if (tx === undefined) await this.#box.publish(payload, options);
      else
        await transaction?.(async (inTx) => {
          await this.#box.publish(payload, { ...options, tx: inTx });
          if (tx === "rollback") throw tx;
        }).catch((error: unknown) => {
          if (error !== "rollback") throw error;
        });
    }
    if (hasKey && tx === undefined)
      await checkNeeds(this.#world, "key", this.#world.q.outbox("o").publish(-1));
    return sent.slice(-count);
  }

  async #change(how: "cancel" | "retry", message: Sent): Promise<void> {
    const [world, { id, runs }] = [this.#world, message];
    // Reference: with another etag, "the call changes nothing".
    const spared = await this.#box[how](id, { ifMatch: "of no message" });
    world.check("if-match", !spared.ok, () => `${how} ${id} accepts another etag`);
    // On a real backend, the message may change between the two calls.
    const ifMatch = world.isExact ? (await this.#box.get(id))?.etag : undefined;
    if (how === "retry") this.#promises.retries(message);
    const result = await this.#box[how](id, { ifMatch });
    world.check("if-match", result.ok || result.reason !== "changed", () => `${how} ${id}`);
    if (!result.ok || !("started" in result)) return;
    message.cancelledAt ??= world.now();
    world.check("started-is-true", result.started === true || runs === 0, () => id);
  }

  async #relay(options: RelayOptions): Promise<void> {
    const [world, process, stop] = [this.#world, await this.#world.start(), new AbortController()];
    const running = new Set<AbortSignal>();
    const send = async (given: Message<number>): Promise<unknown> => {
      const { id, attempt, signal } = given;
      world.note(`${process.name} sends ${id}, attempt ${attempt}`);
      const [message, beganAt] = [this.#promises.began(given), world.now()];
      const { ms = 0, fails = 0, runs } = message;
      if (message.pauses !== undefined && given.snoozes === 0) {
        message.runs--;
        throw new Snooze({ delayMs: 30, pause: message.pauses });
      }
      running.add(signal);
      const fits = running.size <= (options.concurrency ?? CONCURRENCY);
      world.check("concurrency", fits, () => `${process.name} runs ${running.size}`);
      signal.addEventListener("abort", () => {
        running.delete(signal);
        const { code } = signal.reason as { code: string };
        const isEarly = world.now() - beganAt < this.#program.timeoutMs - world.slackMs;
        if (code === "TIMEOUT" && isEarly) this.#breaks("timeout-is-true", id);
      });
      const heeded = message.ignoresSignal === true ? undefined : signal;
      if (ms !== 0) await process.sleep(ms === "for ever" ? Infinity : ms, heeded);
      running.delete(signal);
      if (runs <= fails && message.withStatus === true)
        return { status: 503, headers: {}, data: 1 };
      if (runs <= fails) throw new Error("refused");
      return (message.isDelivered = true);
    };
    const { done } = this.#open(process.q).relay(send, {
      ...options,
      signal: stop.signal,
      onError: (error, { id, payload }, { isFinal }) => {
        if (process.isKilled) return;
        world.note(`${process.name} gets onError for ${id}`, [String(error).slice(0, 40), isFinal]);
        if (isFinal) this.#promises.told(payload);
      },
    });
    this.#relays.push({ process, options, stop, done });
  }

  /** A listener of a signal must not throw. The world keeps the violation. */
  #breaks(promise: string, what: string): void {
    void Promise.resolve()
      .then(() => this.#world.check(promise, false, () => what))
      .catch(() => {});
  }

  /** Makes all relays lose their claims. Returns when their messages have been claimed again. */
  async #disturb(how: "crash" | "stall"): Promise<void> {
    const forMs = this.#program.claimMs * 1.2;
    if (how === "stall") for (const { process } of this.#relays) process.pause(forMs);
    const killed = how === "crash" ? this.#relays.filter(({ process }) => process.kill()) : [];
    this.#relays.splice(0, killed.length);
    await this.#world.advance(forMs);
    for (const { options } of killed) await this.#relay(options);
    await this.#world.advance(2);
  }

  async #claim({ limit, ms, end, reports }: Step & { readonly do: "claim" }): Promise<void> {
    const box = this.#box;
    const { messages } = await box.claim({ limit, waitMs: 0 });
    const claimed = messages.map((each) => [each.claimId, this.#promises.began(each)] as const);
    if (reports) for (const [claimId, { id }] of claimed) await this.#report(claimId, id);
    await this.#world.advance(ms);
    await this.#promises.look();
    for (const [claimId, message] of claimed) {
      message.isDelivered ||= end === "complete";
      if (end === "fail") await box.fail(claimId, "refused");
      else if (end !== "abandon") await box[end](claimId);
    }
  }

  /** "`extend` stores progress and appends log lines". "A repetition appends nothing" (specification). */
  async #report(claimId: string, id: string): Promise<void> {
    const notes = { progress: claimId, logs: [claimId] };
    await this.#box.extend(claimId, notes);
    await this.#box.extend(claimId, notes);
    const { progress, logs = [] } = (await this.#box.get(id)) ?? {};
    const isShown = progress === claimId && logs.filter((line) => line === claimId).length === 1;
    // On a real backend, the attempt may have timed out by now.
    this.#world.check("progress-is-shown", isShown || !this.#world.isExact, () => id);
  }

  async run(): Promise<void> {
    const [world, promises, { steps, timeoutMs, claimMs, retryMs }] = [
      this.#world,
      this.#promises,
      this.#program,
    ];
    for (const step of steps) {
      await this.step(step);
      if (step.do !== "publish" && step.do !== "relay")
        await checkViews(world, promises, timeoutMs, this.#stopping > 0);
    }
    for (const relay of this.#relays) this.#stop(relay, "stop");
    await this.step({ do: "resume" });
    await this.#relay({});
    const attemptMs = 2 * timeoutMs + retryMs + DELAY_STEP_MS;
    let overdue: readonly string[] = [];
    const hasDrained = async () => (overdue = await promises.overdue(timeoutMs)).length === 0;
    // The guide sets no deadline. This one has room for all attempts of all messages in a row.
    await world.until(hasDrained, claimMs + 6 * (attemptMs + world.slackMs) * promises.sent.length);
    world.check("accepted-work-ends", overdue.length === 0, () => overdue.join());
    // "That can take two minutes, or `claimMs` and 30 s if that is longer" (queue.md).
    await world.until(() => promises.untold().length === 0, Math.max(claimMs, 90_000) + 30_000);
    const untold = promises.untold();
    world.check("failure-reaches-listener", untold.length === 0, () => untold.join());
    await this.#checkRate(attemptMs);
    await checkViews(world, promises, timeoutMs, this.#stopping > 0);
  }

  /** Only messages that never succeed are left. New ones must pass them. */
  async #checkRate(attemptMs: number): Promise<void> {
    const [world, { timeoutMs, claimMs }] = [this.#world, this.#program];
    // The claims of dead relays expire first.
    if ((await this.#box.explain()).running > 0) await world.advance(claimMs);
    const left = (await this.#promises.look()).filter(
      ({ state }) => state !== "failed" && state !== "parked",
    );
    // "A job that has lost two claims runs alone" (queue.md).
    const alone = left.filter(({ lostClaims }) => lostClaims >= 2).length;
    // "Other messages go before a message" (outbox.md) holds once it has failed.
    const rounds = alone + 2 * Math.ceil(left.length / CONCURRENCY);
    if (rounds > 0) await world.advance(claimMs + rounds * attemptMs);
    const healthy = await this.#publish(3, {});
    // "If that worker does not answer within a second, the others are woken" (queue.md).
    const hasDead = this.#program.steps.some((step) =>
      ["kill", "crash", "stall"].includes(step.do),
    );
    // `concurrency` limits the handlers that run at once, so all may hang until a timeout.
    const withinMs = (left.length < CONCURRENCY ? 0 : timeoutMs) + (hasDead ? 1_000 : 0);
    const isFast = await world.until(() => healthy.every((m) => m.isDelivered), withinMs + 20);
    world.check("healthy-work-regains-its-rate", isFast, () => `${left.length} keep failing`);
  }
}

swarmTest("[BOX-7] an outbox keeps its promises whichever features and faults meet", {
  features: FEATURES,
  generate,
  run: (world, program) => {
    // In real time, messages that fail without a pause would take the CPU from the other programs.
    const retryMs = Math.max(program.retryMs, Math.floor(world.slackMs / 10));
    return new Run(world, { ...program, retryMs }).run();
  },
});

deploymentSwarm("an outbox", (q, options) => {
  const handle = options
    ? q.outbox(define.outbox<Item>("deployed", options))
    : q.outbox<Item>("deployed");
  return {
    handle,
    add: (item) => handle.publish(item),
    work: (run, given) => handle.relay(run, given),
  };
});
