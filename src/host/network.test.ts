import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { Socket } from "node:net";
import { test } from "node:test";
import { awaitStream } from "./network.ts";
import { loadTlsOptions } from "./tls-network.ts";

test("[DIAL-1] a failed dial leaves no listener on its signal", async () => {
  const { signal } = new AbortController();
  const socket = new Socket();
  const dial = awaitStream(socket, "connect", "peer", () => assert.fail("connected"), signal);
  socket.destroy(new Error("refused"));
  await assert.rejects(dial, /UNAVAILABLE/);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("[TLS-5] PEM text with a preamble is not taken for a path, which an error would print", async () => {
  const key = "\n-----BEGIN PRIVATE KEY-----\nsecret\n-----END PRIVATE KEY-----\n";
  assert.equal((await loadTlsOptions({ cert: key, key }, "localhost"))["key"], key);
});
