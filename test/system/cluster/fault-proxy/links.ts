/**
 * Controls the fault proxy. The proxy runs in a separate process, so a busy load generator cannot
 * delay the members' heartbeats.
 */
import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { PASS, type LinkRule, type DirectedRule } from "../../../../src/cli/up/proxy/rules.ts";

const PROCESS = fileURLToPath(new URL("process.js", import.meta.url));

type Command =
  | { readonly kind: "add"; readonly target: string; readonly port: number }
  | { readonly kind: "rename"; readonly called: string; readonly name: string }
  | { readonly kind: "rule"; readonly rulings: readonly DirectedRule[] };
export type LinkCommand = Command & { readonly id: number };
export interface LinkReply {
  readonly id: number;
  readonly port: number;
}

export class Links {
  readonly #child: ChildProcess;
  readonly #waiting = new Map<number, (reply: LinkReply) => void>();
  readonly #names: string[] = [];
  #ids = 0;

  constructor() {
    this.#child = fork(PROCESS, { stdio: ["ignore", "inherit", "inherit", "ipc"] });
    this.#child.on("message", (reply: LinkReply) => {
      this.#waiting.get(reply.id)?.(reply);
      this.#waiting.delete(reply.id);
    });
  }

  /**
   * Adds the member `name`, which listens on `port`. Returns the proxy port that other members must
   * dial.
   */
  async add(name: string, port: number): Promise<number> {
    this.#names.push(name);
    return await this.#send({ kind: "add", target: name, port });
  }

  /** Registers `called` as an alias of the member `name`. */
  async rename(called: string, name: string): Promise<void> {
    await this.#send({ kind: "rename", called, name });
  }

  /** Resolves when the rules are in effect. */
  async rule(...rulings: readonly DirectedRule[]): Promise<void> {
    await this.#send({ kind: "rule", rulings });
  }

  /** Applies `rule` in both directions between `name` and every other member. */
  async ruleAllLinks(name: string, rule: LinkRule): Promise<void> {
    const others = this.#names.filter((each) => each !== name);
    await this.rule(
      ...others.flatMap((other) => [
        { from: name, to: other, rule },
        { from: other, to: name, rule },
      ]),
    );
  }

  /** Restores all links. */
  async heal(): Promise<void> {
    for (const name of this.#names) await this.ruleAllLinks(name, PASS);
  }

  async close(): Promise<void> {
    this.#child.disconnect();
    await once(this.#child, "exit");
  }

  async #send(command: Command): Promise<number> {
    const id = ++this.#ids;
    const replied = new Promise<LinkReply>((resolve) => this.#waiting.set(id, resolve));
    this.#child.send({ ...command, id });
    return (await replied).port;
  }
}
