/** A second topic of the swarm, which has no fixed definition, and the promises about its partitions and keys. */
import { QuorateError, type TopicPolicy } from "../../../../src/sdk/index.ts";
import type { World } from "../../swarm/world.ts";
import type { PolicyStep } from "./swarm-program.ts";

export class SharedTopic {
  readonly #world: World;
  #exists = false;
  #partitions: number | undefined;
  #needsKey = false;
  #published = 0;

  constructor(world: World) {
    this.#world = world;
  }

  async step({ call, partitions, hasKey }: PolicyStep): Promise<void> {
    const [world, byName] = [this.#world, this.#world.q.topic("shared")];
    // "Once it is stored, it cannot change."
    const fits = partitions === undefined || partitions === (this.#partitions ?? partitions);
    if (call === "needsKey") {
      const { ok } = await byName.setPolicy({ needsKey: hasKey });
      world.check("true-replies", ok === this.#exists, () => `setPolicy: ${ok}`);
      if (ok) this.#needsKey = hasKey;
    } else if (call === "create") {
      const topic = world.q.topic("shared", { partitions, key: hasKey ? String : undefined });
      const reply = await this.#expect(fits, topic.create());
      if (reply !== undefined) {
        this.#partitions ??= partitions;
        this.#needsKey ||= hasKey;
        this.#checkPolicy(reply.policy);
      }
    } else if (call === "by name") {
      // Until its partitions are fixed, a topic "refuses keys from callers without a definition".
      const isValid = hasKey ? this.#partitions !== undefined : !this.#needsKey;
      if (await this.#expect(isValid, byName.publish(0, hasKey ? { key: "k" } : {})))
        this.#published++;
    } else {
      const topic = world.q.topic("shared", { partitions, key: String });
      if (await this.#expect(fits, topic.publish(0))) {
        // The number is fixed "by the first write that states it, or as 1 by the first event with a key".
        this.#partitions ??= partitions ?? 1;
        this.#needsKey = true;
        this.#published++;
      }
    }
    const { policy, published } = await byName.explain();
    this.#checkPolicy(policy);
    world.check("history-stays", published === this.#published, () => `${published} events`);
  }

  /** Returns undefined for a call that is refused. */
  async #expect<T>(isValid: boolean, call: Promise<T>): Promise<T | undefined> {
    const reply = await call.catch((error: unknown) => {
      if (isValid || !QuorateError.is(error, "INVALID")) throw error;
      return undefined;
    });
    this.#world.check("policy-refuses", isValid || reply === undefined, () => "it was accepted");
    this.#exists ||= isValid;
    return reply;
  }

  #checkPolicy(policy: TopicPolicy): void {
    const isRight = policy.partitions === this.#partitions && policy.key === this.#needsKey;
    this.#world.check("policy-in-force", isRight, () => JSON.stringify(policy));
  }
}
