/**
 * Generates lock and election histories. Processes take turns as the holder and write to a resource
 * that checks fencing tokens. A paused holder loses its lock. Other processes observe the leader.
 */
import type { Effect, World } from "./world.ts";

interface Contender {
  readonly process: string;
  readonly place: number;
  /** Called when the process becomes the holder. */
  served: () => void;
}

export interface OwnersOptions {
  readonly name: string;
  readonly primitive: "lock" | "election";
}

export class Owners {
  readonly #world: World;
  readonly #options: OwnersOptions;
  /** The first entry is the holder, and the rest are waiters. */
  #queue: Contender[] = [];
  #revision = 1;
  #guard: { readonly token: number; readonly holder: string } = { token: 0, holder: "" };

  constructor(world: World, options: OwnersOptions) {
    this.#world = world;
    this.#options = options;
  }

  /** Starts a process that makes `times` attempts to become the holder. */
  process(process: string, times: number): void {
    const next = (left: number): void => {
      if (left > 0)
        this.#turn(process, () => this.#world.after(this.#world.delay(), () => next(left - 1)));
    };
    this.#world.after(this.#world.delay(), () => next(times));
  }

  observer(process: string, times: number): void {
    const { name, primitive } = this.#options;
    if (primitive !== "election") return;
    const poll = (left: number): void => {
      if (left === 0) return;
      const token = this.#queue[0]?.place ?? null;
      this.#world.after(this.#world.delay(), () => {
        this.#world.record({ type: "observed", process, stream: `s-${process}`, name, token });
        poll(left - 1);
      });
    };
    this.#world.after(this.#world.delay(), () => poll(times));
  }

  #leave(mine: Contender): boolean {
    const owned = this.#queue[0] === mine;
    this.#queue = this.#queue.filter((each) => each !== mine);
    if (owned) this.#queue[0]?.served();
    return owned;
  }

  #turn(process: string, done: () => void): void {
    const world = this.#world;
    const { name, primitive } = this.#options;
    const mine: Contender = { process, place: 0, served: () => {} };
    const answer = world.begin(process, {
      kind: primitive === "lock" ? "acquire" : "campaign",
      name,
    });
    world.after(world.delay(), () => {
      if (this.#queue.length > 0 && world.percent(30)) {
        world.after(world.delay(), () => {
          answer({ answer: { token: null } });
          done();
        });
        return;
      }
      const own: Contender = Object.assign(mine, { place: ++this.#revision });
      const owns = (): void => this.#owns(process, own, answer, done);
      own.served = owns;
      this.#queue.push(own);
      if (this.#queue[0] === own) owns();
    });
  }

  #owns(
    process: string,
    mine: Contender,
    answer: (outcome: Effect) => void,
    done: () => void,
  ): void {
    const world = this.#world;
    const { name } = this.#options;
    const token = mine.place;
    if (!world.lossless && world.percent(8)) {
      // The reply is lost and the process crashes. Its session expires later.
      world.after(world.delay() * 4, () => void this.#leave(mine));
      return;
    }
    world.after(world.delay(), () => {
      answer({ answer: { token, place: mine.place } });
      if (world.percent(20)) {
        // The holder pauses, and its session expires during the pause.
        world.after(world.delay() * 3, () => void this.#leave(mine));
        world.after(world.delay() * 3 + 40, () => {
          if (world.percent(50)) world.record({ type: "lost", process, name, token });
          this.#write(process, token, () => this.#release(process, mine, done));
        });
        return;
      }
      this.#write(process, token, () =>
        this.#write(process, token, () => this.#release(process, mine, done)),
      );
    });
  }

  #release(process: string, mine: Contender, done: () => void): void {
    const { name, primitive } = this.#options;
    const kind = primitive === "lock" ? "release" : "resign";
    const call = { kind, name, token: mine.place } as const;
    let left = false;
    const leave = (): Effect => {
      left = true;
      return { answer: { held: this.#leave(mine) } };
    };
    this.#world.call(process, call, leave, () => {
      // If the release was lost, a retry or the session's expiry frees the lock later.
      if (!left) this.#world.after(this.#world.delay(), () => void this.#leave(mine));
      done();
    });
  }

  #write(process: string, token: number, done: () => void): void {
    const { name } = this.#options;
    const call = { kind: "guarded", resource: `of ${name}`, token, holder: process } as const;
    const effect = (): Effect => {
      const { token: last, holder } = this.#guard;
      const accepted = token > last || (token === last && holder === process);
      if (accepted) this.#guard = { token, holder: process };
      return { answer: { accepted } };
    };
    this.#world.call(process, call, effect, done);
  }
}
