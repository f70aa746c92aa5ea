/** A participant of two-phase commit that lives in memory. Its work is a label that it records. */
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import type { Participant } from "../../../../src/mechanisms/agreement/two-phase/participant.ts";
import type { Step } from "../../../../src/mechanisms/agreement/two-phase/procedures.ts";
import { wrapped } from "../../../support/wrapped.ts";

type Method = keyof Participant;
type Hook = (method: Method) => unknown;

export class MemoryParticipant implements Participant<string> {
  /** The prepared work, by id. */
  readonly held = new Map<string, string>();
  readonly committed: string[] = [];
  /** Runs before a call takes effect. It can delay the request, or lose it by throwing. */
  before: Hook = () => {};
  /** Runs after a call has taken effect. It can delay the reply, or lose it by throwing. */
  after: Hook = () => {};

  prepare(id: string, work: string): Promise<unknown> {
    return this.#call("prepare", () => this.held.set(id, work));
  }

  commit(id: string): Promise<unknown> {
    return this.#call("commit", () => {
      const work = this.held.get(id);
      if (work !== undefined) this.committed.push(work);
      this.held.delete(id);
    });
  }

  abort(id: string): Promise<unknown> {
    return this.#call("abort", () => this.held.delete(id));
  }

  prepared(): Promise<readonly string[]> {
    return this.#call("prepared", () => [...this.held.keys()]);
  }

  async #call<T>(method: Method, effect: () => T): Promise<T> {
    await this.before(method);
    const result = effect();
    await this.after(method);
    return result;
  }
}

/** Holds up the first call of `method`, as if its process were paused there. */
export function gate(method: Method): { hook: Hook; reached: Promise<void>; open: () => void } {
  let [onReached, open] = [(): void => {}, (): void => {}];
  const reached = new Promise<void>((resolve) => (onReached = resolve));
  const opened = new Promise<void>((resolve) => (open = resolve));
  let isFirst = true;
  const hook: Hook = (called) => {
    if (called !== method || !isFirst) return undefined;
    isFirst = false;
    onReached();
    return opened;
  };
  return { hook, reached, open };
}

/** Returns a hook that fails every call of `method`. */
export function failing(method: Method): Hook {
  return (called) => {
    if (called === method) throw new Error(`${method} failed`);
  };
}

/** Returns a connection whose transactions recovery may take over at once. */
export function overdue(on: OnCommitment): OnCommitment {
  const hurry = (step: Step): Step => (step.do === "begin" ? { ...step, timeoutMs: 0 } : step);
  return wrapped(on, (inner) => ({
    run: (procedure, steps, options) =>
      inner.run(procedure, (steps as Step[]).map(hurry) as never, options),
  }));
}
