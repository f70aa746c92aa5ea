/**
 * A simulated external resource that a lock protects, such as a database. Holders write to it over
 * the network. The resource records each write and checks these rules:
 * - SIM-RES-1 A write from a replaced holder must not take effect.
 * - SIM-RES-2 A holder must not write after its signal has aborted.
 * - SIM-RES-3 Two writers must not have a valid hold at the same time.
 *
 * With `guard`, the resource checks fencing tokens (GRD-1 to GRD-3), so SIM-RES-1 always holds.
 * Without `guard`, it accepts every write.
 */
import { accepts, type Guarded, ownerOf } from "../../mechanisms/selection/guard/guard.ts";
import type { EventQueue } from "./event-queue.ts";
import type { Machine, MachineIncarnation } from "./machine.ts";
import type { RunHistory } from "./run-history.ts";
import type { SimNetwork } from "./network.ts";

/** The held lock or leadership that authorises a write. */
export interface Writer {
  readonly token: number;
  /**
   * The key that identifies the holder. If two holders use the same token, only the first is
   * accepted.
   */
  readonly key?: string | undefined;
  /** Aborts when the lock or leadership is released or lost. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Returns how much longer the writer is guaranteed to be the holder, in ms. Returns 0 after a
   * release or loss.
   */
  remainingMs?(): number;
}

/** The result of a write. */
export type Written =
  | { readonly ok: true }
  /** A holder with a higher token has already written. */
  | { readonly ok: false; readonly reason: "stale"; readonly why: string };

export interface ResourceParts {
  readonly name: string;
  readonly queue: EventQueue;
  readonly guard: boolean;
  /**
   * Returns the delay before a write is sent, in ms. It models, for example, waiting for a pooled
   * connection.
   */
  readonly delayMs: () => number;
  readonly network: SimNetwork;
  /** Called after `write` is invoked and before the write is sent. */
  readonly onWrite: (machine: Machine) => void;
  /** The machine that hosts the resource. */
  readonly host: MachineIncarnation;
  /** Returns the incarnation (run between restarts) of the machine that is calling `write`. */
  readonly writer: () => MachineIncarnation;
  readonly log: (text: string) => void;
  readonly report: (rule: string, text: string) => void;
  readonly history?: RunHistory | undefined;
}

/** One write that took effect. */
export interface Effect {
  readonly atMs: number;
  readonly by: string;
  readonly token: number;
  readonly value: unknown;
}

export class Resource {
  readonly name: string;
  readonly #parts: ResourceParts;
  readonly #effects: Effect[] = [];
  #highest: (Guarded & { readonly by: string }) | undefined;
  /** The sender of the last write that had a valid fencing token. */
  #latest: Sender | undefined;
  /** The number of refused writes. */
  refused = 0;

  constructor(parts: ResourceParts) {
    this.name = parts.name;
    this.#parts = parts;
  }

  /** The writes that took effect, in order. */
  get effects(): readonly Effect[] {
    return this.#effects;
  }
  /** The value that was written last. */
  get value(): unknown {
    return this.#effects.at(-1)?.value;
  }

  /**
   * Writes `value` on behalf of `writer` and resolves with the result. The write takes time, so the
   * writer may lose its lock in the meantime. The promise stays pending forever if the caller's
   * machine is turned off. Throws INVALID if `writer` has no valid token.
   */
  write(writer: Writer, value: unknown): Promise<Written> {
    const { host, network, onWrite, report, delayMs, history, guard } = this.#parts;
    const incarnation = this.#parts.writer();
    const { machine } = incarnation;
    const { key = machine.name } = writer;
    const { token } = ownerOf(`resource ${this.name}`, { token: writer.token, key });
    if (writer.signal?.aborted === true && !incarnation.isOver) {
      report(
        "SIM-RES-2",
        `${machine.name} wrote to ${this.name} with token ${token} after its signal had aborted`,
      );
    }
    // Record the write only if the resource checks fencing tokens. Otherwise there is no ordering
    // guarantee to verify.
    const call = { kind: "guarded", resource: this.name, token, holder: key } as const;
    const op = guard && !incarnation.isOver ? history?.begin(machine.name, call) : undefined;
    return new Promise((resolve) => {
      const onReply = (written: Written): void => {
        if (op !== undefined) history?.answer(op, { accepted: written.ok });
        resolve(written);
      };
      const arrive = (): void => {
        const written = this.#apply({ writer, by: machine.name, token, key }, value);
        network.send(host, incarnation, () => onReply(written));
      };
      incarnation.in(delayMs(), () => network.send(incarnation, host, arrive));
      if (!incarnation.isOver) onWrite(machine);
    });
  }

  /**
   * Reports a violation if this writer and the previous writer both believe that they still hold
   * the lock.
   */
  #checkExclusive(sender: Sender): void {
    const last = this.#latest;
    if (last === undefined || last.writer === sender.writer || last.key === sender.key) return;
    const [before, now] = [last, sender].map(({ writer }) => writer.remainingMs?.() ?? 0);
    if ((before ?? 0) <= 0 || (now ?? 0) <= 0) return;
    this.#parts.report(
      "SIM-RES-3",
      `${this.name} has two holders: ${last.by} with token ${last.token} for another ${Math.round(before ?? 0)} ms, and ${sender.by} with token ${sender.token} for another ${Math.round(now ?? 0)} ms`,
    );
  }

  #apply(sender: Sender, value: unknown): Written {
    const { by, token, key } = sender;
    this.#checkExclusive(sender);
    const last = this.#highest;
    const isFresh = accepts(last, token, key);
    const isRefused = !isFresh && this.#parts.guard;
    const action = isRefused ? "refused" : "accepted";
    this.#parts.log(`${action} ${textOf(value)} from ${by}, token ${token}`);
    if (isRefused) {
      this.refused++;
      const why = `token ${token} is stale: token ${last?.token ?? 0} has already written`;
      return { ok: false, reason: "stale", why };
    }
    if (!isFresh) {
      this.#parts.report(
        "SIM-RES-1",
        `${this.name} accepted a write from ${by} with token ${token}, after ${last?.by ?? ""} had written with token ${last?.token ?? 0}`,
      );
    } else {
      this.#highest = { token, holder: key, by };
      this.#latest = sender;
    }
    this.#effects.push({ atMs: this.#parts.queue.nowMs, by, token, value });
    return { ok: true };
  }
}

/** The sender of an incoming write. */
interface Sender {
  readonly writer: Writer;
  readonly by: string;
  readonly token: number;
  readonly key: string;
}

function textOf(value: unknown): string {
  return typeof value === "string" ? value : (JSON.stringify(value) ?? String(value));
}
