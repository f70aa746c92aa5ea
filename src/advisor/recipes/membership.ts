/** Recipes that find out who is alive. */
import { program, type Recipe, withQuorate } from "./recipe.ts";

type Name = "registry" | "mesh" | "presence" | "policy";

export const MEMBERSHIP: Record<Name, Recipe> = {
  registry: {
    use: "q.registry",
    why: "All callers see the same views of the instances. If your platform lists them, as Kubernetes does, that may be enough.",
    layer: "layered",
    bridge: "TTL",
    level: "infrastructure",
    state: "holds",
    isLocal: true,
    failure:
      "A dead instance stays in the view until its session ends, so callers still need retries.",
    run: "heartbeats",
    guide: "guide/registry.md",
    code: withQuorate(`
      const search = q.registry<{ zone: string }>("advice-search");
      await search.join({ address: "10.0.0.4:8080", meta: { zone: "a" } }); // in each instance

      // In each caller. The loop gets the current view, and then each change.
      for await (const { members } of search.views()) {
        console.log(members.map(({ address }) => address)); // [ '10.0.0.4:8080' ]
        break;
      }`),
  },
  mesh: {
    use: "mesh",
    why: "Members probe each other and gossip what they find.",
    layer: "intent",
    level: "infrastructure",
    state: "mesh",
    failure: "Views differ for a moment, and each side of a partition takes the other for dead.",
    run: "swim",
    guide: "guide/mesh.md",
    code: program(`
      import { mesh } from "quorate/mesh";

      // Each process would start one member.
      const a = await mesh("web");
      const b = await mesh("web", { seeds: [a.me.address] });

      // The loop gets the current view, and then each change.
      for await (const { members } of b.views()) {
        if (members.length < 2) continue;
        console.log(members.length); // 2
        break;
      }

      await Promise.all([a.leave(), b.leave()]);`),
  },
  presence: {
    use: "presence",
    why: "Each server tracks its own connections, and its entries go when it dies.",
    layer: "intent",
    level: "infrastructure",
    state: "mesh",
    failure: "The users of a dead server look online for some seconds.",
    run: "heartbeats",
    guide: "guide/mesh.md#show-who-is-online",
    code: program(`
      import { mesh, presence } from "quorate/mesh";

      // Each process would start one member.
      const a = await mesh("web");
      const b = await mesh("web", { seeds: [a.me.address] });

      presence(a, "lobby").track("ann", { device: "phone" });
      const lobby = presence(b, "lobby");
      for await (const _ of lobby.watch()) if (lobby.list().size > 0) break;
      console.log([...lobby.list().keys()]); // [ 'ann' ]

      await Promise.all([a.leave(), b.leave()]);`),
  },
  policy: {
    use: "policy",
    why: "Each process judges the service by its own calls, so no coordination is needed.",
    layer: "none",
    level: "application",
    state: "none",
    failure: "A call that timed out may still have happened. Retry only idempotent calls.",
    run: "idempotent-producer",
    guide: "guide/resilience.md",
    code: program(`
      import { policy } from "quorate/structures";

      const prices = policy({
        idempotent: true,
        attemptTimeoutMs: 5_000,
        retry: { attempts: 3 },
        breaker: { failures: 10, openMs: 10_000 },
      });

      let calls = 0;
      const price = await prices.run(async () => {
        if (++calls === 1) throw new Error("status 503");
        return 42;
      });
      console.log(price, calls); // 42 2`),
  },
};
