/**
 * The connection on which a client runs the script. It reconnects after it breaks, and after a reply
 * which says that the store is on another node. Requests do not wait for each other.
 *
 * Invariants:
 * - I1 Each socket says `hello` before its first request, so that a new server is noticed first.
 * - I2 A request is sent again only after a reply which proves that it has not run.
 */
import { isAscii, toArray, type Bytes } from "../../base/bytes.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { id63, type Entropy } from "../../base/ports/entropy.ts";
import type {
  PrimaryConnection,
  RedisArgument,
  RedisConnect,
  RedisConnection,
  RedisReply,
} from "../../base/ports/redis.ts";
import type { Skips } from "../../contract/epoch.ts";
import type { Reply } from "../commands/client.ts";
import type { Dialer } from "../commands/dialer.ts";
import type { Epoch } from "../commands/epoch.ts";
import { parseNotice } from "../commands/notices.ts";
import { ReplyTimer } from "../commands/reply-timer.ts";
import type { StoreTime } from "../commands/store-time.ts";
import { codeOf, isTransient, Postponed } from "./errors.ts";
import { LIMITS_BODY } from "./limits/script.ts";
import { BODY, HEADERS, type Variant } from "./lua/script.ts";
import { KEY_NAMES } from "./lua/state.ts";
import { bytesOf, type List } from "./replies.ts";

/** Returns the hashes of both scripts in each variant, without loading them. A replica refuses it. */
const HASHES_LUA = `${HEADERS.usual}local hashes = {}
for i = 3, #ARGV do hashes[i - 2] = {redis.sha1hex(ARGV[i] .. ARGV[1]), redis.sha1hex(ARGV[i] .. ARGV[2])} end
return hashes`;

/** Every string in it must be a byte string. */
export type Request = { readonly op: string } & Readonly<Record<string, unknown>>;

export interface SendOptions {
  readonly variant?: Variant;
  readonly limitMs?: number;
  /** ASCII text that the script stores without decoding it. */
  readonly text?: string;
}

export interface Store {
  readonly id: string;
  readonly tokenBase: number;
  /** True if the script can read the server's replication id. */
  readonly hasInfo: boolean;
  readonly skips: Skips;
  /** `skips` as the script stores it. The script refuses a request whose skips differ. */
  readonly skipsText: string;
}

/** The hashes of both scripts, by variant. */
type Hashes = Readonly<Record<string, readonly string[]>>;

export interface ConnectionOptions {
  readonly connect: RedisConnect;
  readonly prefix: string;
  readonly creates: boolean;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly dialer: Dialer;
  readonly time: StoreTime;
  readonly onReply: (reply: Reply) => void;
  /** If it returns false, a reply's notice is not decoded. */
  readonly usesNotices: () => boolean;
  /** Called when the next request may reach another server. */
  readonly onChange: () => void;
  readonly epoch: Epoch;
  /** Called with each error which says that the store has lost keys. */
  readonly onGone: (error: unknown) => void;
}

type Envelope = [
  revision: number,
  time: number,
  nextExpiry: number | null,
  notice: Uint8Array | null,
  result: RedisReply,
];

type Hello = [
  id: Uint8Array,
  tokenBase: number,
  hasInfo: 1 | null,
  hasLost: 1 | null,
  skips: Uint8Array,
  dataFormat: number,
];

/** Rejects with the reason why a new client could not use the store. Changes nothing. */
export async function checkStore(socket: RedisConnection, prefix: string): Promise<void> {
  const keys = KEY_NAMES.map((name) => prefix + name);
  const request = JSON.stringify({ op: "check", earliest: 0 });
  await socket.send("EVAL", [HEADERS.usual + BODY, keys.length, ...keys, request]);
}

export class Connection {
  /** The data format of the rows at the last `hello`, or 0 until they have been upgraded. */
  dataFormat = 0;
  /** The id under which this client holds the commit lock, posts, and gets notifications. */
  readonly client: string;
  /** The store that this client is connected to. It is set once `open` has resolved. */
  store: Store | undefined;
  /** True while the last reply showed an ended lease that still has keys. */
  hasEndedLease = false;
  #hashes: Hashes | undefined;
  readonly #timer: ReplyTimer;
  readonly #headers: typeof HEADERS;
  readonly #options: ConnectionOptions;
  readonly #keys: readonly string[];
  #socket: PrimaryConnection | undefined;
  #isGreeted = false;
  #opening: Promise<void> | undefined;
  #hasOpened = false;
  readonly #closing = new AbortController();

  constructor(options: ConnectionOptions) {
    this.client = String(id63(options.entropy));
    this.#options = options;
    this.#timer = new ReplyTimer(options.clock);
    this.#keys = KEY_NAMES.map((name) => options.prefix + name);
    // An uncached `hello` script indicates a new server. The prefix gives each store its own
    // script. Otherwise only the first store on that server would notice the change.
    this.#headers = { ...HEADERS, hello: `${HEADERS.hello}-- ${JSON.stringify(options.prefix)}\n` };
  }

  get isOpen(): boolean {
    return this.#isGreeted;
  }

  /** Undefined unless the connection is open. */
  get socket(): PrimaryConnection | undefined {
    return this.#isGreeted ? this.#socket : undefined;
  }

  async open(): Promise<void> {
    if (this.#isGreeted) return;
    await (this.#opening ??= this.#open().finally(() => (this.#opening = undefined)));
  }

  /** Runs one operation of the script, and returns its result. Rejects with the driver's error. */
  async send(request: Request, options: SendOptions = {}): Promise<RedisReply> {
    if (!this.#isGreeted) await this.open();
    const socket = this.#socket;
    if (socket === undefined) throw new Postponed("the connection has ended");
    return await this.#guard(socket, this.#run(socket, request, options));
  }

  close(): void {
    this.#closing.abort();
    this.#drop(this.#socket);
  }

  async #open(): Promise<void> {
    const socket = this.#socket ?? (await this.#dial());
    await this.#guard(socket, this.#greet(socket));
    this.#isGreeted = this.#socket === socket;
    this.#hasOpened = true;
  }

  async #dial(): Promise<RedisConnection> {
    const { connect, dialer } = this.#options;
    const { signal } = this.#closing;
    if (signal.aborted) throw new Error("the connection has been closed");
    let socket: PrimaryConnection | undefined = undefined;
    const open = (): Promise<PrimaryConnection> =>
      connect({ message: () => {}, broken: () => this.#drop(socket) }, signal);
    // Until the first connection has succeeded, a refused login is not retried.
    this.#socket = socket = await (this.#hasOpened ? dialer.dial(open) : open());
    if (signal.aborted) this.#drop(socket);
    return socket;
  }

  async #greet(socket: RedisConnection): Promise<void> {
    this.#hashes ??= await this.#askHashes(socket);
    const { creates, entropy } = this.#options;
    const hello = { op: "hello", newId: creates ? String(id63(entropy)) : undefined };
    await this.#run(socket, hello, { variant: "hello" });
  }

  /** Rejects on a replica. The scripts are large, so they are sent only for the first connection. */
  async #askHashes(socket: RedisConnection): Promise<Hashes> {
    const variants = Object.keys(HEADERS);
    const scripts = this.#hashes ? [] : [BODY, LIMITS_BODY, ...Object.values(this.#headers)];
    const args = [HASHES_LUA, 1, this.#keys[0] as string, ...scripts];
    const hashes = (await this.#ask(socket, "EVAL", args)) as readonly List[];
    return Object.fromEntries(hashes.map((both, at) => [variants[at], both.map(bytesOf)]));
  }

  /** Returns true if the script has found that it lacks a revision which this client has seen. */
  #meet([id, tokenBase, hasInfo, hasLost, stored, dataFormat]: Hello): boolean {
    this.dataFormat = dataFormat;
    const skipsText = bytesOf(stored);
    const skips = JSON.parse(`[${skipsText}]`) as Skips;
    this.store = { id: bytesOf(id), tokenBase, hasInfo: hasInfo === 1, skips, skipsText };
    return hasLost === 1;
  }

  async #run(socket: RedisConnection, request: Request, options: SendOptions): Promise<RedisReply> {
    const { time, epoch, onReply, usesNotices } = this.#options;
    const { variant = "usual", text = "", limitMs } = options;
    const isLimit = request.op === "take";
    const jsonWith = (isUncached?: true): string => {
      const { client, store } = this;
      const all = {
        client,
        store: store?.id,
        hasInfo: store?.hasInfo,
        isUncached,
        skips: store?.skipsText,
        seen: epoch.seen,
        earliest: time.earliest(),
        ...request,
      };
      // Redis decodes JSON byte by byte, so a byte string needs no other encoding.
      return JSON.stringify(all);
    };
    // The driver writes a command faster if all its arguments are text.
    const argsOf = (json: string): RedisArgument[] => [
      this.#keys.length,
      ...this.#keys,
      isAscii(json as Bytes) ? json : toArray(json as Bytes),
      text,
    ];
    const noteTime = time.measure();
    const checkEpoch = epoch.expectReply();
    const hash = this.#hashes?.[variant]?.[Number(isLimit)] as string;
    const load = async (error: unknown): Promise<RedisReply> => {
      if (codeOf(error) !== "NOSCRIPT") throw error;
      // A replica must not cache `hello`, or its promotion could go unnoticed.
      if (variant === "hello") await this.#askHashes(socket);
      // EVAL loads and runs in one step, so another SCRIPT FLUSH cannot come between.
      const script = this.#headers[variant] + (isLimit ? LIMITS_BODY : BODY);
      return await this.#ask(socket, "EVAL", [script, ...argsOf(jsonWith(true))], limitMs);
    };
    const args = [hash, ...argsOf(jsonWith())];
    const reply = await this.#ask(socket, "EVALSHA", args, limitMs).catch(load);
    const [revision, now, nextExpiry, notice, result] = reply as Envelope;
    noteTime(now);
    const hasLost = variant === "hello" && this.#meet(result as Hello);
    checkEpoch(revision, this.store?.skips ?? [], hasLost);
    if (isLimit) return result;
    this.hasEndedLease = nextExpiry === 0;
    const parsed = notice !== null && usesNotices() ? parseNotice(bytesOf(notice)) : undefined;
    onReply({ revision, time: now, nextExpiry, notice: parsed });
    return result;
  }

  /** Sends one command, and limits the wait for its reply. */
  #ask(
    socket: RedisConnection,
    command: string,
    args: readonly RedisArgument[],
    limitMs = 0,
  ): Promise<RedisReply> {
    let sentBytes = 0;
    for (const each of args) if (typeof each !== "number") sentBytes += each.length;
    return this.#timer.wait(socket.send(command, args), { socket, sentBytes, limitMs });
  }

  /** Prepares the next attempt if `work` fails. */
  async #guard<R>(socket: RedisConnection, work: Promise<R>): Promise<R> {
    const { dialer, onChange, onGone } = this.#options;
    try {
      return await work;
    } catch (error) {
      const code = codeOf(error);
      if (code === "CHANGED" || code === "GONE") {
        this.#isGreeted = false;
        onChange();
        if (code === "CHANGED") throw new Postponed("the server has changed");
        onGone(error);
      } else if (isTransient(error)) {
        // A replica accepts the login, and then refuses each script.
        if (code !== "" || !this.#isGreeted) dialer.noteFailure(error);
        this.#drop(socket, error);
      }
      throw error;
    }
  }

  #drop(socket: RedisConnection | undefined, cause?: unknown): void {
    if (socket === undefined || socket !== this.#socket) return;
    this.#socket = undefined;
    this.#isGreeted = false;
    socket.close(cause);
    this.#options.onChange();
  }
}
