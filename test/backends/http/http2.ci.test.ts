/** Tests the HTTP backend behind a proxy that offers HTTP/2. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempDisposableSync, readFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setDefaultCACertificates } from "node:tls";
import { fetchPost } from "../../../src/host/fetch.ts";
import { Authority, noOpenssl } from "../../server/authority.ts";

test(
  "[HTB-3] requests use HTTP/1.1, so that an abort ends a dead connection",
  { skip: noOpenssl() },
  async (t) => {
    using folder = mkdtempDisposableSync(join(tmpdir(), "quorate-http2-"));
    const authority = new Authority(join(folder.path, "authority"));
    const { cert, key } = authority.issue("server");
    setDefaultCACertificates([readFileSync(authority.cert, "utf8")]);
    const [tls, versions] = [{ cert: readFileSync(cert), key: readFileSync(key) }, [] as string[]];
    const proxy = createSecureServer({ ...tls, allowHTTP1: true }, ({ httpVersion }, response) => {
      versions.push(httpVersion);
      response.end();
    }).on("secureConnection", (socket) => t.after(() => socket.destroy()));
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    t.after(() => proxy.close());
    const url = `https://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    await fetchPost(url, undefined)("{}", new AbortController().signal);
    await fetch(url);
    assert.deepEqual(versions, ["1.1", "2.0"]);
    // The application's own `fetch` chooses its connections.
    const [own, given] = [fetch, [] as object[]];
    globalThis.fetch = (to, init = {}) => (given.push(init), own(to, init));
    t.after(() => void (globalThis.fetch = own));
    await fetchPost(url, undefined)("{}", new AbortController().signal);
    Object.assign(fetch, { __nextPatched: true });
    await fetchPost(url, undefined)("{}", new AbortController().signal);
    assert.deepEqual(
      given.map((init) => "dispatcher" in init),
      [false, true],
    );
  },
);
