/** Tests that the server waits for a complete first record before it starts the TLS handshake. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { waitForClientHello } from "../../src/server/net/client-hello.ts";

/** Opens a connection and returns both ends. */
async function pair(): Promise<{
  readonly near: Socket;
  readonly far: Socket;
  readonly end: () => void;
}> {
  const server = createServer();
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  assert.ok(typeof address === "object" && address !== null);
  const far = connect(address.port, "127.0.0.1");
  const [near] = (await once(server, "connection")) as [Socket];
  const end = (): void => {
    near.destroy();
    far.destroy();
    server.close();
  };
  return { near, far, end };
}

function record(bytes: number): Buffer {
  const head = Buffer.from([22, 3, 1, 0, 0]);
  head.writeUInt16BE(bytes, 3);
  return Buffer.concat([head, Buffer.alloc(bytes, 7)]);
}

/**
 * Sends `pieces` one at a time. Returns the number of pieces needed before the TLS handshake could
 * start. Also returns the bytes that are still readable.
 */
async function sendPieces(
  pieces: readonly Buffer[],
): Promise<{ readonly after: number | undefined; readonly left: Buffer | null }> {
  const { near, far, end } = await pair();
  let after: number | undefined;
  let sent = 0;
  waitForClientHello(near, () => (after ??= sent));
  for (const [at, piece] of pieces.entries()) {
    sent = at + 1;
    const before = near.bytesRead;
    far.write(piece);
    while (near.bytesRead < before + piece.length && after === undefined)
      await new Promise((resolve) => setImmediate(resolve));
    if (after !== undefined) break;
  }
  const left = near.read() as Buffer | null;
  end();
  return { after, left };
}

test("[TLS-7] the handshake starts only when the first record is complete, and no bytes are lost", async () => {
  const whole = record(500);
  for (const cut of [1, 4, 5, 6, 300, 504]) {
    const { after, left } = await sendPieces([whole.subarray(0, cut), whole.subarray(cut)]);
    assert.equal(after, 2, `cut at ${cut}`);
    assert.deepEqual(left, whole);
  }
  const { after, left } = await sendPieces([...whole].map((byte) => Buffer.from([byte])));
  assert.equal(after, whole.length);
  assert.deepEqual(left, whole);
});

test("[TLS-7] non-TLS input and oversized records go to the TLS library without further waiting", async () => {
  assert.equal((await sendPieces([Buffer.from("G")])).after, 1);
  const long = record(20_000);
  const parts = [long.subarray(0, 16_000), long.subarray(16_000, 16_500), long.subarray(16_500)];
  assert.equal((await sendPieces(parts)).after, 2);
});
