/** Servers with callers of limited permission: our own with users, and one with a token file. */
import assert from "node:assert/strict";
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import type { Bytes } from "../../src/base/bytes.ts";
import { QuorateError } from "../../src/base/errors.ts";
import { type AuthCommand, SYSTEM } from "../../src/contract/auth.ts";
import { hostPasswords } from "../../src/host/passwords.ts";
import { connect, type Quorate } from "../../src/sdk/index.ts";
import { startGateway } from "../../src/server/gateway.ts";
import { type ServerEvent, startServer } from "../../src/server/index.ts";
import { until } from "../support/until.ts";

export interface Reply {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
  readonly body: Readonly<Record<string, unknown>>;
}

/** Sends requests with one caller's credentials, inside that caller's namespace. */
export class Caller {
  readonly url: string;
  readonly #headers: Readonly<Record<string, string>>;
  readonly #query: string;

  constructor(url: string, token?: string, query = "") {
    this.url = url;
    this.#headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
    this.#query = query;
  }

  fetch(path: string, init: RequestInit = {}): Promise<Response> {
    const [route, own] = path.split(/\?(.*)/s);
    const query = [this.#query, own].filter(Boolean).join("&");
    const json = init.body !== undefined && { "content-type": "application/json" };
    const headers = { ...this.#headers, ...json, ...(init.headers as object) };
    return fetch(`${this.url}/v1${route && "/"}${route}?${query}`, { ...init, headers });
  }

  async send(path: string, init?: RequestInit): Promise<Reply> {
    const response = await this.fetch(path, init);
    const text = await response.text();
    return {
      status: response.status,
      headers: response.headers,
      text,
      body: JSON.parse(text) as never,
    };
  }

  post(path: string, body: unknown, init: RequestInit = {}): Promise<Reply> {
    return this.send(path, { method: "POST", body: JSON.stringify(body), ...init });
  }
}

export interface Secured extends AsyncDisposable {
  /** May do everything. */
  readonly q: Quorate;
  /** May write in the namespace `acme`. */
  readonly writer: Caller;
  /** May read the namespace `shop`. */
  readonly reader: Caller;
  /** The writer's token, without a namespace in its requests. */
  readonly token: string;
  /** The ways to end the writer's permission. */
  readonly revocations: Readonly<Record<string, () => Promise<void>>>;
  /** The unexpected errors that the server has logged. */
  readonly bugs: readonly string[];
}

export interface SecuredOptions {
  /** The writer's token expires after this time. */
  readonly expiresS?: number;
  readonly backend?: string;
  /** The token file makes the writer a service. A user is always one. */
  readonly keyspace?: boolean;
  /** The token file of a server with users. */
  readonly tokenFile?: string;
  readonly log?: (event: ServerEvent) => void;
}

const collectBugs = (bugs: string[]) => (message: string) =>
  void (message.startsWith("a request failed") && bugs.push(message));

export async function serverWithUsers({
  expiresS,
  tokenFile,
  log,
}: SecuredOptions = {}): Promise<Secured> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-protocol-"));
  const keyFile = join(directory, "key");
  writeFileSync(keyFile, "k".repeat(64));
  const authToken = expiresS && `jwt,sign-method=HS256,priv-key=${keyFile},ttl=${expiresS}s`;
  const bugs: string[] = [];
  const options = { listen: "127.0.0.1:0", authToken: authToken || undefined, tokenFile };
  const server = await startServer({ ...options, log, warn: collectBugs(bugs) });
  const command = (order: AuthCommand): Promise<void> =>
    new Promise((resolve, reject) =>
      server.driver.submit(
        { kind: "auth", order },
        undefined,
        (reply) => (reply.ok ? resolve() : reject(new QuorateError(reply.failure))),
        SYSTEM,
      ),
    );
  const password = await hostPasswords.hash("secret");
  for (const [name, space, access] of [
    ["writer", "acme", "readwrite"],
    ["reader", "shop", "read"],
  ] as const) {
    const permission = { access, key: `ns/${space}/` as Bytes, end: `ns/${space}0` as Bytes };
    await command({ kind: "addRole", name });
    await command({ kind: "grantPermission", name, permission });
    await command({ kind: "addUser", name, password });
    await command({ kind: "grantRole", name, role: name });
  }
  await command({ kind: "addUser", name: "root", password });
  await command({ kind: "grantRole", name: "root", role: "root" });
  await command({ kind: "enable" });
  const q = await connect(server.url, { credentials: { user: "root", password: "secret" } });
  const url = server.clientUrls[0] ?? assert.fail();
  const login = async (user: string): Promise<string> =>
    String((await new Caller(url).post("login", { user, password: "secret" })).body["token"]);
  const [readToken, token] = [await login("reader"), await login("writer")];
  return {
    q,
    token,
    bugs,
    writer: new Caller(url, token, "namespace=acme"),
    reader: new Caller(url, readToken, "namespace=shop"),
    revocations: {
      "its role is revoked": () => command({ kind: "revokeRole", name: "writer", role: "writer" }),
      "its user is deleted": () => command({ kind: "deleteUser", name: "writer" }),
      "its password changes": () => command({ kind: "changePassword", name: "writer", password }),
    },
    async [Symbol.asyncDispose]() {
      await q.close();
      await server.close();
      rmSync(directory, { recursive: true });
    },
  };
}

export async function gatewayWithTokens(options: SecuredOptions = {}): Promise<Secured> {
  const { expiresS = 3_600, backend = "memory:", keyspace } = options;
  const q = await connect(backend);
  const directory = mkdtempSync(join(tmpdir(), "quorate-protocol-"));
  const tokenFile = join(directory, "tokens.json");
  const write = (content: unknown): Promise<void> => {
    writeFileSync(`${tokenFile}.new`, JSON.stringify(content));
    return Promise.resolve(renameSync(`${tokenFile}.new`, tokenFile));
  };
  const expiresAt = new Date(Date.now() + expiresS * 1_000);
  const writer = { token: "w".repeat(20), access: "write", namespace: "acme", keyspace, expiresAt };
  const reader = { token: "r".repeat(20), access: "read", namespace: "shop" };
  await write([writer, reader]);
  const bugs: string[] = [];
  const gateway = await startGateway(q, {
    listen: "127.0.0.1:0",
    tokenFile,
    warn: collectBugs(bugs),
  });
  return {
    q,
    bugs,
    token: writer.token,
    writer: new Caller(gateway.url, writer.token),
    reader: new Caller(gateway.url, reader.token),
    revocations: {
      "its token is removed": () => write([reader]),
      "its token gets another namespace": () => write([{ ...writer, namespace: "other" }]),
      "its token gets a past expiry": () => write([{ ...writer, expiresAt: new Date(1) }]),
    },
    async [Symbol.asyncDispose]() {
      await gateway.close();
      await q.close();
      rmSync(directory, { recursive: true });
    },
  };
}

export const SECURED: readonly (readonly [string, typeof serverWithUsers])[] = [
  ["a server with users", serverWithUsers],
  ["a server with a token file", gatewayWithTokens],
];

/**
 * Runs `scenario` with a token that expires soon. The scenario prepares, and then calls `expire`,
 * which waits for the expiry. If the token expires first, it starts again with a longer one.
 */
export async function withExpiringToken(
  start: typeof serverWithUsers,
  scenario: (secured: Secured, expire: () => Promise<unknown>) => Promise<void>,
): Promise<void> {
  for (let expiresS = 3; ; expiresS *= 2) {
    await using secured = await start({ expiresS });
    const isExpired = async (): Promise<boolean> =>
      (await setTimeout(100, await secured.writer.send("objects"))).status === 401;
    let isPrepared = false;
    try {
      return await scenario(secured, () => {
        isPrepared = true;
        return until(isExpired, () => "the token to expire");
      });
    } catch (error) {
      if (isPrepared || expiresS > 20 || !(await isExpired())) throw error;
    }
  }
}
