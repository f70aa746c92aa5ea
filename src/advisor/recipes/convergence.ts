/** Recipes for copies that are changed separately and then merged. */
import { program, type Recipe, withQuorate } from "./recipe.ts";

type Name = "document" | "operational-transformation" | "quorum-store" | "replicated-map" | "crdt";

export const CONVERGENCE: Record<Name, Recipe> = {
  document: {
    use: "quorate/hocuspocus",
    why: "It stores each edit before it is confirmed, and shares edits and cursors between your servers. Without Hocuspocus, use q.document.",
    layer: "layered",
    bridge: "sequence number",
    level: "layered",
    state: "stream",
    failure:
      "An edit that is not confirmed yet is lost if its editor closes. A merge can give a text that nobody intended.",
    run: "document",
    guide: "guide/collaborative-editing.md",
    code: withQuorate(`
      import { Server } from "@hocuspocus/server";
      import { quorateExtension, yjsDocument } from "quorate/hocuspocus";

      // Each process starts one server with listen(port). Editors connect to any of them.
      const server = new Server({ extensions: [quorateExtension(q)] });

      // This stands in for an editor. Its edit is stored before it is confirmed.
      const editor = await server.hocuspocus.openDirectConnection("advice-notes");
      await editor.transact((doc) => doc.getText("text").insert(0, "tea"));
      await editor.disconnect();

      const stored = await yjsDocument(q, "advice-notes").read();
      console.log(stored.getText("text").toString()); // tea
      console.log((await q.document("advice-notes").explain()).position); // 1`),
  },
  "operational-transformation": {
    use: "otServer and otClient",
    why: "An editor applies its edit at once. The server gives it a position, and transforms it past the others' edits.",
    layer: "layered",
    bridge: "sequence number",
    level: "layered",
    state: "stream",
    isLocal: true,
    failure: "Editors see each other only through a server. It handles plain text only.",
    run: "ot",
    guide: "guide/documents.md#edit-text-with-operational-transformation",
    code: withQuorate(`
      import { otClient } from "quorate/structures";

      // In a real program, send and the loop cross a WebSocket.
      const server = otServer(q, "advice-draft");
      const state = await server.open({ initial: "cart" });
      const sent: Promise<unknown>[] = [];
      const join = () => otClient(state, { send: (edit) => void sent.push(server.submit(edit)) });
      const [ann, bob] = [join(), join()];
      ann.edit(["s"]); // insert at the start
      bob.edit([3, -1]); // delete the fourth character

      for await (const change of server.follow({ from: ann.version })) {
        if (change.kind !== "operation") throw new Error("open the text again");
        for (const editor of [ann, bob]) editor.receive(change);
        if (ann.isConfirmed && bob.isConfirmed) break;
      }
      console.log(ann.text, bob.text); // scar scar
      await Promise.all(sent);`),
  },
  "quorum-store": {
    use: "quorumStore",
    why: "Each key lives on a few members of a ring, and concurrent writes are kept and merged.",
    layer: "intent",
    level: "layered",
    state: "mesh",
    failure:
      "A read can be stale, and a write that misses its quorum may still appear. There is no compare-and-set.",
    run: "cart",
    guide: "guide/quorum-store.md",
    code: program(`
      import { connect } from "quorate";
      import { orSet } from "quorate/structures";
      import { mesh, quorumStore } from "quorate/mesh";

      // In production, list three or more replicas, and give each a file: storage of its own.
      const member = await mesh("shop", { name: "a" });
      const storage = await connect("memory:");
      const carts = await quorumStore(member, "carts", { replicas: ["a"], storage, crdt: orSet });

      await Promise.all(["book", "lamp"].map((item) => carts.update("ann", (cart) => cart.add(item))));
      console.log((await carts.get("ann")).value?.value); // [ 'book', 'lamp' ]

      await member.leave();
      await storage.close();`),
  },
  "replicated-map": {
    use: "replicated.orMap",
    why: "Each process reads and writes its own copy, and the copies merge.",
    layer: "intent",
    level: "infrastructure",
    state: "mesh",
    failure:
      "A merge can give a state that neither side would have allowed. Without snapshots, the data ends with the last process.",
    run: "or-set",
    guide: "guide/crdts.md#replicate-an-object-between-processes",
    code: program(`
      import { mesh, replicated } from "quorate/mesh";

      // Each process would start one member.
      const a = await mesh("web");
      const b = await mesh("web", { seeds: [a.me.address] });

      replicated.orMap(a, "carts", "orSet").at("ann").add("book");
      const carts = replicated.orMap(b, "carts", "orSet");
      carts.at("ann").add("lamp");
      for await (const _ of carts.watch()) if (carts.get("ann")?.length === 2) break;
      console.log(carts.get("ann")); // [ 'book', 'lamp' ]

      await Promise.all([a.leave(), b.leave()]);`),
  },
  crdt: {
    use: "orSet, or another CRDT",
    why: "Changes merge in any order and any number of times, so no coordination is needed.",
    layer: "intent",
    level: "application",
    state: "none",
    failure:
      "A merge can give a state that neither side would have allowed. Storing and sending the bytes is left to you.",
    run: "or-set",
    guide: "guide/crdts.md",
    code: program(`
      import { orSet } from "quorate/structures";

      const [phone, laptop] = [orSet(), orSet()];
      const fromPhone = phone.add("milk").toBytes();
      const fromLaptop = laptop.add("tea").toBytes();

      laptop.merge(orSet.fromBytes(fromPhone));
      phone.merge(orSet.fromBytes(fromLaptop));
      console.log(phone.value, laptop.value); // [ 'milk', 'tea' ] [ 'milk', 'tea' ]`),
  },
};
