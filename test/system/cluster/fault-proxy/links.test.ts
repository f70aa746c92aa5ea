/** Tests that a fault proxy rule affects one direction of one pair and nothing else. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { after, before, describe, test } from "node:test";
import { until } from "../../../support/until.ts";
import { Links } from "./links.ts";
import type { LinkRule } from "../../../../src/cli/up/proxy/rules.ts";

const HOST = "127.0.0.1";

/** One end of a connection. Records the received text and whether the connection has ended. */
class Side {
  readonly socket: Socket;
  received = "";
  isOver = false;

  constructor(socket: Socket) {
    this.socket = socket;
    socket.on("data", (bytes: Buffer) => (this.received += bytes.toString()));
    socket.on("error", () => {});
    socket.on("end", () => (this.isOver = true));
    socket.on("close", () => (this.isOver = true));
  }

  send(text: string): void {
    this.socket.write(text);
  }

  waitForText(text: string): Promise<unknown> {
    return until(
      () => this.received.endsWith(text),
      () => `received ${JSON.stringify(this.received)}, expected ${text}`,
    );
  }

  waitForEnd(): Promise<unknown> {
    return until(
      () => this.isOver,
      () => "the connection is still open",
    );
  }
}

describe("fault proxy", { timeout: 240_000 }, () => {
  const links = new Links();
  const servers: Server[] = [];
  const sides: Side[] = [];
  const ports = new Map<string, number>();
  let arrived: ((side: Side) => void) | undefined;

  before(async () => {
    for (const name of ["a", "b", "c"]) {
      const server = createServer((socket) => {
        const side = new Side(socket);
        sides.push(side);
        arrived?.(side);
      });
      server.listen(0, HOST);
      await once(server, "listening");
      servers.push(server);
      const { port } = server.address() as { readonly port: number };
      ports.set(name, await links.add(name, port));
    }
    await links.rename("b0b", "b");
  });
  after(async () => {
    for (const { socket } of sides) socket.destroy();
    for (const server of servers) server.close();
    await links.close();
  });

  function dial(from: string, to: string): Side {
    const side = new Side(connect({ host: HOST, port: ports.get(to) ?? 0 }));
    sides.push(side);
    // etcd members identify themselves with this header, so `from` must be hexadecimal.
    side.send(`GET / HTTP/1.1\r\nX-Server-From: ${from}\r\n\r\n`);
    return side;
  }

  async function pair(from: string, to: string): Promise<readonly [Side, Side]> {
    const other = new Promise<Side>((resolve) => (arrived = resolve));
    const one = dial(from, to);
    const two = await other;
    await two.waitForText("\r\n\r\n");
    return [one, two];
  }

  const rule = (from: string, to: string, given: LinkRule): Promise<void> =>
    links.rule({ from, to, rule: given });

  /**
   * Sends text from `one` and waits until `two` receives it. By then, earlier bytes on other links
   * have arrived unless they are blocked.
   */
  async function assertDelivers(one: Side, two: Side): Promise<void> {
    one.send("carried");
    await two.waitForText("carried");
  }

  test("[LINK-1] `hold` buffers only the traffic from one member to another, and delivers it all when lifted", async () => {
    const [one, two] = await pair("a", "b");
    const [third, fourth] = await pair("c", "b");
    await rule("a", "b", { kind: "hold" });
    one.send("first");
    await assertDelivers(two, one);
    await assertDelivers(third, fourth);
    one.send("second");
    await assertDelivers(two, one);
    assert.ok(!two.received.includes("first"));
    await rule("a", "b", { kind: "pass" });
    await two.waitForText("firstsecond");
    one.socket.destroy();
    await two.waitForEnd();
  });

  test("[LINK-1] a rule applies to new connections, whichever side dials", async () => {
    await rule("b", "a", { kind: "hold" });
    const [one, two] = await pair("a", "b");
    two.send("held");
    await assertDelivers(one, two);
    // Member b dials using its etcd id. Even the first bytes of the connection are held.
    const silent = new Promise<Side>((resolve) => (arrived = resolve));
    dial("b0b", "a");
    const side = await silent;
    await assertDelivers(one, two);
    assert.deepEqual([one.received, side.received], ["", ""]);
    await rule("b", "a", { kind: "pass" });
    await one.waitForText("held");
    await side.waitForText("\r\n\r\n");
  });

  test("[LINK-2] `hold` hides a disconnect from the peer until the hold is released", async () => {
    const [one, two] = await pair("a", "b");
    await rule("a", "b", { kind: "hold" });
    one.socket.destroy();
    const [third, fourth] = await pair("c", "b");
    await assertDelivers(third, fourth);
    assert.equal(two.isOver, false);
    await rule("a", "b", { kind: "pass" });
    await two.waitForEnd();
  });

  test("[LINK-3] `swallow` drops bytes, and the connection is reset when the rule is lifted", async () => {
    const [one, two] = await pair("a", "b");
    await rule("a", "b", { kind: "swallow" });
    one.send("gone");
    await assertDelivers(two, one);
    await rule("a", "b", { kind: "pass" });
    await one.waitForEnd();
    await two.waitForEnd();
    assert.ok(!two.received.includes("gone"));
    const [third, fourth] = await pair("a", "b");
    await assertDelivers(third, fourth);
  });

  test("[LINK-4] `cut` closes existing and new connections until the link is healed", async () => {
    const [one, two] = await pair("a", "b");
    await rule("b", "a", { kind: "cut" });
    await one.waitForEnd();
    await two.waitForEnd();
    await dial("a", "b").waitForEnd();
    await links.heal();
    const [third, fourth] = await pair("a", "b");
    await assertDelivers(third, fourth);
  });

  test("[LINK-5] `delay` delivers all bytes in order after the delay", async () => {
    const [one, two] = await pair("a", "b");
    await rule("a", "b", { kind: "delay", ms: 100 });
    const from = performance.now();
    one.send("x");
    one.send("y");
    await two.waitForText("xy");
    assert.ok(performance.now() - from >= 99);
    await rule("a", "b", { kind: "pass" });
  });
});
