/**
 * Sends messages to PostgreSQL. A message is one call of an SQL function. It
 * takes one round trip and leaves no session state behind.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { Skips } from "../../contract/epoch.ts";
import type { Reply } from "../commands/client.ts";
import { RETENTION_MS } from "../commands/dialect.ts";
import type { Epoch } from "../commands/epoch.ts";
import type { Entry, Results, Send } from "../commands/lane.ts";
import type { StoreTime } from "../commands/store-time.ts";
import { type Connection, DATA } from "./connection.ts";
import { LAYOUT } from "./layout.ts";

/**
 * The minimum interval between a client's requests to delete old history. The deletion runs as part
 * of a commit.
 */
const TIDY_MS = 100;

interface Batch extends Reply {
  readonly results: Results;
}

export class Messages {
  readonly time: StoreTime;
  /** The skipped revisions, as of the latest reply. */
  skips: Skips = [];
  readonly #store: { readonly id: string; readonly epoch: Epoch };
  readonly #schema: string;
  readonly #caller: string;
  readonly #clock: Clock;
  readonly #onReply: (reply: Reply) => void;
  #sequence = 0;
  #tidiedAt = -Infinity;

  constructor(
    schema: string,
    caller: bigint,
    clock: Clock,
    time: StoreTime,
    onReply: (reply: Reply) => void,
    store: { readonly id: string; readonly epoch: Epoch },
  ) {
    this.#store = store;
    this.time = time;
    this.#schema = schema;
    this.#caller = String(caller);
    this.#clock = clock;
    this.#onReply = onReply;
  }

  async read(connection: Connection, entries: readonly Entry[], limitMs: number): Promise<Results> {
    const commands = entries.map(({ command }) => command);
    const text = `lock table ${this.#schema}.keys in access share mode;${this.call("read")}`;
    return (await this.send<Batch>(connection, text, commands, limitMs)).results;
  }

  commit(connection: Connection, entries: readonly Entry[]): Send {
    const commands = entries.map(({ command }) => command);
    const message = { caller: this.#caller, sequence: ++this.#sequence, commands };
    // After this time a retry is unsafe, because the stored reply to the first attempt may have
    // been deleted.
    const repeatUntil = this.time.now() + RETENTION_MS / 2;
    return async (limitMs, isRepeated) => {
      // JSON turns an infinite deadline into null, which never passes.
      const deadlines = entries.map((entry) => (entry.isWanted ? this.time.at(entry.deadline) : 0));
      const attempt = { deadlines, ...this.upkeep(), ...(isRepeated && { repeatUntil }) };
      const data = { ...message, ...attempt };
      return (await this.send<Batch>(connection, this.call("commit"), data, limitMs)).results;
    };
  }

  /** Returns the fields with which every commit names its layout, keeps the time running and deletes old rows. */
  upkeep(): { readonly layout: number; readonly earliest: number; readonly tidy: boolean } {
    const at = this.#clock.monotonicMs();
    const tidy = at - this.#tidiedAt >= TIDY_MS;
    if (tidy) this.#tidiedAt = at;
    return { layout: LAYOUT, earliest: this.time.earliest(), tidy };
  }

  /** Returns the statement that calls the SQL function `name` with the data of `send`. */
  call(name: string): string {
    const skips = `${this.#schema}.skips_of('${this.#store.id}') as skips`;
    return ` select ${this.#schema}.${name}(${DATA}::jsonb) as reply, ${skips}`;
  }

  async send<R extends Reply>(
    connection: Connection,
    text: string,
    data: object,
    limitMs: number,
  ): Promise<R> {
    const noteTime = this.time.measure();
    const checkEpoch = this.#store.epoch.expectReply();
    const [row] = await connection.query(text, JSON.stringify(data), limitMs);
    const reply = JSON.parse(row?.["reply"] as string) as R;
    noteTime(reply.time);
    this.skips = JSON.parse(row?.["skips"] as string) as Skips;
    checkEpoch(reply.revision, this.skips);
    this.#onReply(reply);
    return reply;
  }
}
