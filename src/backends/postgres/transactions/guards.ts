/**
 * Guards outside a user's transaction. They use the same rows as calls inside one.
 *
 * Invariants:
 * I1 a guard does not change while a transaction that it has admitted is open.
 * I2 the wait for that transaction happens here, never under the commit lock.
 * Cost: one read. A higher token and a deletion take a commit, which is repeated while the guard is in use.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Admitted, GuardTable } from "../../../contract/sql.ts";
import { type CallOptions, TIMEOUT_MS } from "../../../contract/keyspace.ts";
import type { Request } from "../../../contract/requests.ts";
import { type Clock, sleep } from "../../../base/ports/clock.ts";
import { Command, type Executed, int64 } from "../commands.ts";
import { KEY_BYTES_MAX } from "../read-sql.ts";
import { admittedOf, keyText, tooLarge } from "./join.ts";
import { asciiJson } from "./staged.ts";

const RETRY_MS = 50;

/** Sends a command. Its errors are those that `like` would get. */
type Ask = (like: Request, command: Command, options: CallOptions) => Promise<Executed>;

export class Guards implements GuardTable {
  readonly #clock: Clock;
  readonly #ask: Ask;

  constructor(clock: Clock, ask: Ask) {
    this.#clock = clock;
    this.#ask = ask;
  }

  async last(key: Bytes, options: CallOptions = {}): Promise<Admitted | undefined> {
    const { answers } = await this.#ask({ kind: "range", key }, commandOf("guard", key), options);
    return answers[0] === null ? undefined : admittedOf(answers[0] as string);
  }

  async raise(key: Bytes, given: Admitted, options: CallOptions = {}): Promise<Admitted> {
    const beganAt = this.#clock.monotonicMs();
    const last = await this.last(key, options);
    if (last !== undefined && last.token >= given.token) return last;
    const holder = asciiJson(given.holder);
    const command = commandOf("set guard", key, { token: int64(given.token), holder });
    const like = { kind: "put", key, value: utf8(holder) } as const;
    return admittedOf(await this.#change(like, command, options, beganAt));
  }

  async clear(key: Bytes, options: CallOptions = {}): Promise<boolean> {
    const command = commandOf("set guard", key);
    return (await this.#change({ kind: "deleteRange", key }, command, options)) === "true";
  }

  async #change(
    like: Request,
    command: Command,
    { signal, timeoutMs = TIMEOUT_MS }: CallOptions,
    beganAt = this.#clock.monotonicMs(),
  ): Promise<string> {
    const leftMs = (): number =>
      Math.max(1, Math.ceil(beganAt + timeoutMs - this.#clock.monotonicMs()));
    do {
      const { answers } = await this.#ask(like, command, { signal, timeoutMs: leftMs() });
      if (answers[0] !== "busy") return answers[0] as string;
      await sleep(this.#clock, Math.min(RETRY_MS, leftMs()), signal);
      // An attempt that has no time for its answer would make the outcome indefinite.
    } while (leftMs() > RETRY_MS);
    const what = "is still in use by an open transaction that it has admitted";
    const remedy = "Try again when that has ended. Inside that transaction, pass { tx }.";
    throw fail("TIMEOUT", { object: "guard", what, remedy, outcome: "definite" });
  }
}

function commandOf(step: string, key: Bytes, fields: object = {}): Command {
  const name = keyText(key);
  // An error of the index would fail all commands of the message.
  if (name.length > KEY_BYTES_MAX) throw tooLarge("guard", "the name", KEY_BYTES_MAX);
  const command = new Command();
  command.step(step, { name, ...fields });
  return command;
}
