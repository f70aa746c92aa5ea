/** The console behind the usual configurations of nginx, under a DNS name. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../src/sdk/index.ts";
import { startGateway } from "../../src/server/gateway.ts";
import { startServer } from "../../src/server/index.ts";
import { Caller } from "../protocol/secured.ts";
import type { OpenTab } from "./browser.ts";
import { nginxMissing, startNginx } from "./nginx.ts";

const TOKEN = "t".repeat(16);
const FORWARDED = `proxy_set_header X-Forwarded-Host $host; proxy_set_header X-Forwarded-Proto $scheme;
  proxy_set_header Forwarded "host=$host;proto=$scheme";`;
/** An application whose middleware lets every page send any request, with its cookies. */
const ANY_ORIGIN = `add_header Access-Control-Allow-Origin $http_origin always;
  add_header Access-Control-Allow-Credentials true always;
  add_header Access-Control-Allow-Headers $http_access_control_request_headers always;
  if ($request_method = OPTIONS) { return 204; }`;

/** Runs in the page. Returns the first event of a stream, which a buffer would hold back. */
const FIRST_EVENT = `fetch("v1/events?kind=queue&name=jobs", { headers: { authorization: "Bearer ${TOKEN}" } })
  .then(({ body }) => body.getReader().read()).then(({ value }) => new TextDecoder().decode(value))`;

export function proxies(open: OpenTab): void {
  test(
    "[CONSOLE-1] [PRO-23] the console works behind each proxy, and other sites stay out",
    { skip: nginxMissing },
    async (t) => {
      const directory = mkdtempSync(join(tmpdir(), "quorate-proxy-"));
      const tokenFile = join(directory, "tokens");
      writeFileSync(
        tokenFile,
        JSON.stringify([{ token: TOKEN, access: "write", namespace: "acme" }]),
      );
      const options = { listen: "127.0.0.1:0", tokenFile, warn: () => {} };
      const server = await startServer({ ...options, basePath: "/kept" });
      await using q = await connect("memory:");
      const gateway = await startGateway(q, { ...options, basePath: "/gateway/" });
      t.after(async () => {
        await Promise.all([gateway.close(), server.close()]);
        rmSync(directory, { recursive: true });
      });
      const url = server.clientUrls[0] ?? "";
      await using nginx = await startNginx(`
      location /rewritten/ { proxy_pass ${url}/; }
      location /forwarded/ { proxy_pass ${url}/; ${FORWARDED} }
      location /kept/ { proxy_pass ${url}; proxy_set_header Host $host; }
      location /gateway/ { proxy_pass ${gateway.url}; proxy_set_header Host $http_host; gzip on; gzip_types *; }
      location /any/ { proxy_pass ${url}/; ${ANY_ORIGIN} }
      location /page { default_type text/html; return 200 "<body>"; }`);
      const [plain, secure] = [
        `http://ops.example:${nginx.port}`,
        `https://ops.example:${nginx.tlsPort}`,
      ];
      const tenant = new Caller(`${url}/kept`, TOKEN);
      await tenant.post("queue/add", { name: "jobs", id: "first-job", payload: 1 });
      await q.namespace("acme").queue("jobs").add(1, { id: "first-job" });
      await using tab = await open({ ignoreHTTPSErrors: true });
      const bases = ["rewritten", "forwarded", "kept", "gateway", "any"].map(
        (path) => `${plain}/${path}/`,
      );
      for (const base of [...bases, `${secure}/rewritten/`]) {
        await tab.show(base, ["#/queue?name=jobs", "Sign in to Quorate"]);
        await tab.button("Use a token").click();
        await tab.page.getByLabel("Bearer token").fill(TOKEN);
        await tab.button("Sign in").click();
        // The page lists jobs with a POST.
        await tab.page.locator("td").getByText("first-job").first().waitFor();
        assert.match(String(await tab.page.evaluate(FIRST_EVENT)), /event: state/, base);
      }

      await tab.page.goto(`http://evil.example:${nginx.port}/page`);
      const headers = {
        authorization: `Bearer ${TOKEN}`,
        "content-type": "application/json",
        "x-forwarded-host": `evil.example:${nginx.port}`,
        forwarded: `host="evil.example:${nginx.port}"`,
      };
      const request = { method: "POST", body: '{"name":"jobs"}', credentials: "include", headers };
      const attack = `document.cookie = "quorate-origin=" + location.origin;
      fetch("${plain}/any/v1/queue/pause", ${JSON.stringify(request)}).then(({ status }) => status)`;
      assert.equal(await tab.page.evaluate(attack), 403);
      const { object } = (await tenant.send("queue?name=jobs")).body;
      assert.equal((object as { readonly paused: boolean }).paused, false);
    },
  );
}
