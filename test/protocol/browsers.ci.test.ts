import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { connect } from "../../src/sdk/index.ts";
import { startServer } from "../../src/server/index.ts";
import { findProgram, launch } from "../console/browser.ts";

const skip = findProgram("chromium") === undefined && "install chromium";

/** Tries every way in which a page can send a request. Returns what it could read. */
const attack = (url: string): string => `(async () => {
  const add = "${url}/v1/counter/add", body = '{"name":"sales","by":1}', seen = [];
  const read = (request) => request.then((got) => got.text()).then((text) => seen.push(text), () => {});
  await read(fetch(add, { method: "POST", body, mode: "no-cors" }));
  await read(fetch(add, { method: "POST", body, headers: { "content-type": "application/json" } }));
  await read(fetch(add, { method: "POST", body: new Blob([body]), mode: "no-cors" }));
  await read(fetch("${url}/v3/kv/put", { method: "POST", body: '{"key":"YQ=="}', mode: "no-cors" }));
  for (const path of ["v1/objects", "metrics"]) await read(fetch("${url}/" + path));
  await new Promise((done) => {
    const socket = new WebSocket("${url.replace("http", "ws")}/v1/events?kind=counter&name=sales");
    socket.onmessage = ({ data }) => seen.push(data);
    socket.onclose = done;
  });
  document.body.innerHTML = '<iframe name="out"></iframe><form method="post" target="out" enctype="text/plain"><input></form>';
  const [frame, form] = document.body.children;
  Object.assign(form.firstChild, { name: '{"by":1,"name":"sales', value: '"}' });
  await new Promise((done) => { frame.onload = done; form.action = add; form.submit(); });
  return seen.join("");
})()`;

test("[PRO-12] a page of another origin changes nothing and reads nothing", { skip }, async (t) => {
  const server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
  const site = createServer((_, response) =>
    response.setHeader("content-type", "text/html").end("<body>"),
  );
  await once(site.listen(0, "127.0.0.1"), "listening");
  const browser = await launch("--host-resolver-rules=MAP other.example 127.0.0.1");
  t.after(() => Promise.all([browser.close(), server.close(), once(site.close(), "close")]));
  await using q = await connect(server.url);
  await q.counter("sales").add(4_711);
  const revision = server.driver.status().revision;
  const url = server.clientUrls[0] ?? "";
  const page = await browser.newPage({ locale: "en-US" });

  await page.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}/`);
  assert.equal(await page.evaluate(attack(url)), "");

  // After DNS rebinding, the attacker's page has the same origin as the server.
  const rebound = url.replace("127.0.0.1", "other.example");
  await page.goto(`${rebound}/version`);
  const seen = String(await page.evaluate(attack(rebound)));
  assert.match(seen, /PERMISSION_DENIED/);
  assert.doesNotMatch(seen, /sales/);
  assert.equal(server.driver.status().revision, revision);
});
