/**
 * Lets the leader upgrade the keys of an earlier release. Until the store's format is raised, the replica
 * serves no client and fires no deadline. If the leader changes, the next one starts again.
 */
import { QuorateError } from "../../base/errors.ts";
import { upgradeKeys } from "../../upgrade/keys.ts";
import { type Call, storeBehind } from "../../upgrade/stores.ts";
import type { Replica } from "../replica/replica.ts";

interface Actions {
  readonly call: Call;
  /** Proposes the new format. A leader that is busy or leaving may not do that. */
  finish(): void;
  stop(error: unknown): void;
}

export class Upgrade {
  readonly #replica: Replica;
  readonly #actions: Actions;
  #state: "waiting" | "running" | "done" = "waiting";

  constructor(replica: Replica, actions: Actions) {
    this.#replica = replica;
    this.#actions = actions;
  }

  /** Takes the next step, if this member leads a store that needs an upgrade. */
  resume(): void {
    const { base, leading } = this.#replica;
    if (!base.members.needsUpgrade || !leading || this.#state === "running") return;
    void this.#run(base.time);
  }

  async #run(nowMs: number): Promise<void> {
    const isDone = this.#state === "done";
    this.#state = "running";
    try {
      // The replica may be in the middle of a step.
      await Promise.resolve();
      if (!isDone) await upgradeKeys(storeBehind(this.#actions.call, nowMs));
      this.#actions.finish();
      this.#state = "done";
    } catch (error) {
      this.#state = "waiting";
      const isPassing = QuorateError.is(error) && error.retry !== "never";
      if (!isPassing) this.#actions.stop(error);
    }
  }
}
