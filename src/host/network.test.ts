import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { Socket } from "node:net";
import { test } from "node:test";
import { awaitStream, streamOf } from "./network.ts";
import { loadTlsOptions } from "./tls-network.ts";

test("[DIAL-1] a failed dial leaves no listener on its signal", async () => {
  const { signal } = new AbortController();
  const socket = new Socket();
  const dial = awaitStream(socket, "connect", "peer", () => assert.fail("connected"), signal);
  socket.destroy(new Error("refused"));
  await assert.rejects(dial, /UNAVAILABLE/);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test(
  "[ATT-2] a stream reports the end of a socket that had closed before",
  { timeout: 30_000 },
  async () => {
    const socket = new Socket().destroy();
    await once(socket, "close");
    const ended = Promise.withResolvers<Error | undefined>();
    streamOf(socket, "peer", () => ({ received() {}, drained() {}, closed: ended.resolve }));
    assert.equal(await ended.promise, undefined);
  },
);

test("[TLS-5] PEM text with a preamble is not taken for a path, which an error would print", async () => {
  const key = "\n-----BEGIN PRIVATE KEY-----\nsecret\n-----END PRIVATE KEY-----\n";
  assert.equal((await loadTlsOptions({ cert: key, key }, "localhost"))["key"], key);
});
