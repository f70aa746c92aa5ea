/** Starts nginx with its default settings. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../support/free-ports.ts";
import { until } from "../support/until.ts";
import { findProgram } from "./browser.ts";

const NGINX = findProgram("nginx");
export const nginxMissing: string | false = NGINX === undefined && "install nginx";

export interface Nginx extends AsyncDisposable {
  readonly port: number;
  readonly tlsPort: number;
}

export async function startNginx(locations: string): Promise<Nginx> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-nginx-"));
  const [port = 0, tlsPort = 0] = await freePorts(2);
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy";
  execFileSync("openssl", `${request} -keyout key -out cert`.split(" "), {
    cwd: directory,
    stdio: "ignore",
  });
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (use) => `${use}_temp_path ${use};`,
  );
  writeFileSync(
    join(directory, "nginx.conf"),
    `daemon off; master_process off; pid pid; error_log stderr; events {}
    http { access_log off; ${paths.join(" ")}
      server { listen 127.0.0.1:${port}; listen 127.0.0.1:${tlsPort} ssl;
        ssl_certificate cert; ssl_certificate_key key; ${locations} } }`,
  );
  const nginx = spawn(NGINX ?? "", ["-p", directory, "-c", "nginx.conf"], { stdio: "ignore" });
  const ended = once(nginx, "exit");
  await until(
    () =>
      fetch(`http://127.0.0.1:${port}`).then(
        () => true,
        () => false,
      ),
    () => "nginx to listen",
  );
  return {
    port,
    tlsPort,
    async [Symbol.asyncDispose]() {
      nginx.kill();
      await ended;
      rmSync(directory, { recursive: true });
    },
  };
}
