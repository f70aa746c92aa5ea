/** Property tests for the order in which a client tries endpoints. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/support/properties.ts";
import type { Address } from "../../base/ports/network.ts";
import { Endpoints } from "./endpoints.ts";

const addresses = fc.uniqueArray(fc.integer({ min: 1, max: 9 }), { minLength: 1, maxLength: 5 });
const addressOf = (port: number): Address => ({ kind: "tcp", host: "h", port });
const urlOf = (port: number): string => `http://h:${port}`;
const portOf = (address: Address): number => (address.kind === "tcp" ? address.port : 0);

test("[REM-10] configured and advertised endpoints are all tried in turn, and configured ones are never dropped", async () => {
  await fc.assert(
    fc.property(addresses, fc.array(addresses), fc.nat(20), (configured, advertised, tries) => {
      const endpoints = new Endpoints(configured.map(addressOf));
      assert.equal(
        portOf(endpoints.next()),
        configured[0],
        "the first configured endpoint is tried first",
      );
      for (const ports of advertised) {
        endpoints.learn(ports.map(urlOf));
        for (let at = 0; at < tries; at++) endpoints.next();
        const all = new Set([...configured, ...ports]);
        const tried = Array.from({ length: all.size }, () => portOf(endpoints.next()));
        assert.deepEqual(new Set(tried), all);
      }
    }),
  );
});

test("[REM-11] a reported leader gets the next connection attempt, unless the client is already connected to it", async () => {
  await fc.assert(
    fc.property(addresses, fc.integer({ min: 1, max: 9 }), (configured, leader) => {
      const endpoints = new Endpoints(configured.map(addressOf));
      const current = endpoints.next();
      const isElsewhere = portOf(current) !== leader;
      const where = endpoints.prefer([urlOf(leader)], current);
      assert.equal(where, isElsewhere ? "elsewhere" : "here");
      if (isElsewhere) assert.equal(portOf(endpoints.next()), leader);
      const rest = Array.from({ length: endpoints.all.length }, () => portOf(endpoints.next()));
      assert.deepEqual(new Set(rest), new Set(endpoints.all.map(portOf)));
      assert.equal(endpoints.prefer([], current), "unreachable");
    }),
  );
});

test("[REM-10] an advertised URL is ignored if it is invalid or arrives over a local socket", () => {
  const local = new Endpoints([{ kind: "local", path: "/d" }]);
  local.learn(["http://h:1"]);
  assert.equal(local.prefer(["http://h:1"], undefined), "unreachable");
  assert.deepEqual(local.next(), { kind: "local", path: "/d" });
  const endpoints = new Endpoints([addressOf(1)]);
  endpoints.learn(["", "h:1", "http://", "http://h:70000", "http://[::1]:7", "quorate://g"]);
  assert.deepEqual(endpoints.all.slice(1), [
    { kind: "tcp", host: "::1", port: 7 },
    { kind: "tcp", host: "g", port: 2379 },
  ]);
});
