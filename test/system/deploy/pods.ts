/**
 * Runs the pods of the Helm chart as local processes, with the rendered arguments and variables.
 *
 * Only two things differ from Kubernetes. Each pod binds a loopback address of its own in place of
 * 0.0.0.0, and its mounts are below a temporary directory.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { quoteForShell } from "../../../src/cli/output.ts";
import { type Running, Shell } from "../../cli/shell.ts";
import type { Authority } from "../../server/authority.ts";

export const CHART = join(import.meta.dirname, "../../../../deploy/helm/quorate");
const DNS = new URL("cluster-dns.js", import.meta.url).href;

export const helmMissing: string | false =
  spawnSync("helm", ["version"]).error === undefined ? false : "helm is not on the PATH";

export const addressOf = (pod: number): string => `127.0.0.${10 + pod}`;

export class Pods implements AsyncDisposable {
  readonly #shell = new Shell();
  readonly directory = this.#shell.directory;
  #manifest = "";

  /** Renders the chart. Pods that start later use the result. */
  render(values: string): void {
    const words = ["template", "quorate", CHART, "--namespace", "default", "--set", values];
    this.#manifest = execFileSync("helm", words, { encoding: "utf8", stdio: "pipe" });
  }

  /** Returns the path that the pods see as `/etc/quorate/FOLDER`. */
  secretFolder(folder: string): string {
    assert.ok(
      this.#manifest.includes(`mountPath: /etc/quorate/${folder},`),
      `${folder} is not mounted`,
    );
    const path = join(this.directory, "etc", folder);
    mkdirSync(path, { recursive: true });
    return path;
  }

  /** Fills a TLS Secret with a new certificate for the names that the guide lists. */
  issue(folder: string, authority: Authority, name: string): void {
    const names = "DNS:*.quorate-members.default.svc,DNS:quorate.default.svc";
    const { cert, key } = authority.issue(name, names);
    const files = { "tls.crt": cert, "tls.key": key, "ca.crt": authority.cert };
    for (const [file, from] of Object.entries(files))
      copyFileSync(from, join(this.secretFolder(folder), file));
  }

  volumeOf(pod: number): string {
    return join(this.directory, `volume-${pod}`);
  }

  /** Starts the container's command. `secrets` has the variables that come from a Secret. */
  start(pod: number, secrets: Readonly<Record<string, string>> = {}): Running {
    for (const name of Object.keys(secrets))
      assert.ok(this.#manifest.includes(`name: ${name}, valueFrom: { secretKeyRef`), name);
    const list = /^ +args:\n((?: +- .*\n)+)/m.exec(this.#manifest)?.[1] ?? assert.fail("no args");
    const words = [...list.matchAll(/- (.*)\n/g)].map(([, word = ""]) => this.#expand(pod, word));
    return this.exec(pod, words.map(quoteForShell).join(" "), secrets);
  }

  /** Runs `quorate WORDS` in the pod's environment, as `kubectl exec` does. */
  exec(pod: number, words: string, more: Readonly<Record<string, string>> = {}): Running {
    const variables = [
      ...this.#manifest.matchAll(/^ {2}(QUORATE_\w+): (.*)$/gm),
      ...this.#manifest.matchAll(/\{ name: (\w+), value: "(.*)" \}/g),
    ].map(([, name = "", value = ""]) => [name, this.#expand(pod, value)]);
    const all: Record<string, string> = { ...Object.fromEntries(variables), ...more };
    all["NODE_OPTIONS"] = `${all["NODE_OPTIONS"] ?? ""} --import=${DNS}`;
    const settings = Object.entries(all).map(([name, value]) => quoteForShell(`${name}=${value}`));
    return this.#shell.start(`env ${settings.join(" ")} quorate ${words}`);
  }

  /** Returns the path of a probe in the manifest, such as `livenessProbe`. */
  pathOf(probe: string): string {
    const pattern = new RegExp(`${probe}:\\n +httpGet: \\{ path: (\\S+),`);
    return pattern.exec(this.#manifest)?.[1] ?? assert.fail(`no ${probe}`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#shell.close();
  }

  #expand(pod: number, text: string): string {
    return text
      .replaceAll("$(POD_NAME)", `quorate-${pod}`)
      .replace("0.0.0.0", addressOf(pod))
      .replace("/etc/quorate", join(this.directory, "etc"))
      .replace("/var/lib/quorate", this.volumeOf(pod));
  }
}
