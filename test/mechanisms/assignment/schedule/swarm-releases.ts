/** The releases in the schedule's swarm, and what the guide promises about the one in force. */
import type { World } from "../../swarm/world.ts";

/** Each release spells minute and hour differently. The store takes that for new times. */
export const SPELLINGS = ["* *", "0-59 *", "* 0-23", "0-59 0-23", "*/1 *"];
/** Only explicit calls use this one. */
export const EXPLICIT = 4;

export class Releases {
  readonly #world: World;
  /** The releases in the order of their first appearance. */
  readonly #order = [0];
  #isSet = false;

  constructor(world: World) {
    this.#world = world;
  }

  /** An explicit change "stays until a definition appears that is new to the schedule". */
  note(release: number): void {
    if (this.#order.includes(release) && release !== EXPLICIT) return;
    this.#order.push(release);
    this.#isSet = release === EXPLICIT;
  }

  /** "A pod of an earlier release that restarts changes nothing while a pod of a later one runs." */
  async checkNotBefore(running: readonly number[]): Promise<void> {
    const [actual, least] = [await this.#inForce(), this.#newestOf(running)];
    this.#world.check("no-old-schedule", actual >= least, () => `${actual} before ${least}`);
  }

  /** "A rollback needs no command." */
  async checkEnd(running: readonly number[], withinMs: number): Promise<void> {
    const isRight = async (): Promise<boolean> =>
      (await this.#inForce()) === this.#newestOf(running);
    const hasEnded = await this.#world.until(isRight, withinMs);
    this.#world.check("rollback-ends", hasEnded, () => `releases ${running.join()} run`);
  }

  /** "The last call of `addTo` wins." */
  async checkLast(release: number): Promise<void> {
    const actual = this.#order[await this.#inForce()];
    this.#world.check("last-add-to-wins", actual === release, () => `${actual} after ${release}`);
  }

  #newestOf(running: readonly number[]): number {
    return Math.max(
      ...(this.#isSet ? [EXPLICIT] : running).map((each) => this.#order.lastIndexOf(each)),
    );
  }

  async #inForce(): Promise<number> {
    const { policy } = await this.#world.wait("explain", this.#world.q.schedule("s").explain());
    const fields = policy && "cron" in policy ? policy.cron.split(" ") : [];
    return this.#order.lastIndexOf(SPELLINGS.indexOf(fields.slice(1, 3).join(" ")));
  }
}
