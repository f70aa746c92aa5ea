/** Dials a host name with several loopback addresses, which needs Linux. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, setDefaultAutoSelectFamily } from "node:net";
import { test } from "node:test";
import { resolveNamesTo } from "../../test/support/host-name.ts";
import { hostNetwork } from "./network.ts";
import { tlsNetwork } from "./tls-network.ts";

const ADDRESSES = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
/** This address counts as IPv6, and leads to 127.0.0.4. */
const OTHER_FAMILY = "::ffff:127.0.0.4";
const IGNORE = { received() {}, drained() {}, closed() {} };

for (const [protocol, network] of [
  ["TCP", hostNetwork],
  ["TLS", tlsNetwork({})],
] as const)
  for (const autoSelectFamily of [true, false])
    test(`[DIAL-2] ${protocol} connections start at a random address and then take turns, with autoSelectFamily ${autoSelectFamily}`, async (t) => {
      const reached = new Set<string | undefined>();
      const server = createServer((socket) => {
        reached.add(socket.localAddress?.replace("::ffff:", ""));
        socket.destroy();
      });
      t.after(() => server.close());
      await once(server.listen(0), "listening");
      const { port } = server.address() as AddressInfo;
      resolveNamesTo(t, () => [...ADDRESSES, OTHER_FAMILY]);
      setDefaultAutoSelectFamily(autoSelectFamily);
      const endpoint = { kind: "tcp", host: "members.test", port } as const;
      const dial = (address: typeof endpoint): Promise<unknown> =>
        Promise.allSettled([once(server, "connection"), network.dial(address, () => IGNORE)]);

      for (let clients = 0; clients < 60; clients++) await dial({ ...endpoint });
      assert.deepEqual(reached, new Set(ADDRESSES));
      reached.clear();
      for (let dials = 0; dials < 4; dials++) await dial(endpoint);
      assert.equal(reached.size, 4);
    });
