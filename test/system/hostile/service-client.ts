/** Sends requests to one member as the user `a`, without the checks and retries of the SDK. */
import { scryptSync } from "node:crypto";
import { connect, type Socket } from "node:net";
import * as convert from "../../../src/backends/etcd/convert.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { CallerStamp, Request } from "../../../src/contract/requests.ts";
import { toJson } from "../../../src/server/etcd/json.ts";
import { AUTH } from "../../../src/wire/etcd/auth.ts";
import { METHODS, type Method } from "../../../src/wire/etcd/messages.ts";
import { FrameReader, FrameWriter } from "../../../src/wire/native/framing.ts";
import {
  CLIENT_VERSION,
  clientCodec,
  MAGIC,
  serverCodec,
  type ClientMessage,
} from "../../../src/wire/native/messages.ts";
import { GrpcClient } from "../../server/etcd/grpc-client.ts";
import { randomMessage } from "../../server/etcd/random-messages.ts";

export const PASSWORD = "p";
const SALT = Buffer.alloc(16, 7);
const base64 = (bytes: Buffer): string => bytes.toString("base64").replace(/=+$/, "");
/** A hash of `PASSWORD` that is fast to verify. */
export const CHEAP_HASH: string = `$scrypt$ln=1,r=8,p=1$${base64(SALT)}$${base64(scryptSync(PASSWORD, SALT, 32, { N: 2, r: 8, p: 1 }))}`;

type AnyMethod = Method<object, object>;
const UNARY: readonly (readonly [path: string, method: object])[] = [
  ["kv/range", METHODS.range],
  ["kv/put", METHODS.put],
  ["kv/deleterange", METHODS.deleteRange],
  ["kv/txn", METHODS.txn],
  ["kv/compaction", METHODS.compact],
  ["lease/grant", METHODS.leaseGrant],
  ["lease/revoke", METHODS.leaseRevoke],
  ["lease/timetolive", METHODS.leaseTimeToLive],
];

export class ServiceClient {
  readonly #address: string;
  readonly #grpc: GrpcClient;
  readonly #writer = new FrameWriter(clientCodec, Infinity);
  readonly #waiting = new Map<number, (outcome: string) => void>();
  #socket: Socket | undefined;
  #token: string | undefined;
  #sequence = 0;

  constructor(address: string) {
    this.#address = address;
    this.#grpc = new GrpcClient(address);
  }

  /** Sends the request through a random API. Returns the API and how the request ended. */
  async send(request: Request, random: Prng): Promise<string> {
    const api = random.pick(["native", "native", "grpc", "json"]);
    if (api === "native") {
      const sequence = ++this.#sequence;
      const firstUnacked = Math.max(1, sequence - 4_000);
      const caller = { id: BigInt(random.below(8)), sequence, firstUnacked };
      return `native ${await this.native(request, random.chance(1, 2) ? caller : undefined)}`;
    }
    const [at, given] = toEtcd(request) ?? [random.below(UNARY.length)];
    const [path, method] = UNARY[at] as readonly [string, AnyMethod];
    const message = given ?? randomMessage(method.request, random, 3);
    try {
      this.#token ??= (
        await this.#grpc.call(AUTH.authenticate, { name: "a", password: PASSWORD })
      ).token;
      this.#grpc.setToken(this.#token);
      if (api === "grpc")
        return await this.#grpc.call(method, message, 60_000).then(() => "grpc ok");
      const body = JSON.stringify(
        toJson(method.request, method.request.decode(method.request.encode(message))),
      );
      const headers = { authorization: this.#token };
      const response = await fetch(`http://${this.#address}/v3/${path}`, {
        method: "POST",
        body,
        headers,
      });
      await response.arrayBuffer();
      if (response.status === 401) this.#token = undefined;
      return `json ${response.ok ? "ok" : response.status}`;
    } catch (error) {
      return `${api} ${(error as { readonly code?: number }).code ?? "failed"}`;
    }
  }

  /** Returns `ok`, the code of the error, or `closed`. */
  native(request: Request, caller?: CallerStamp): Promise<string> {
    const socket = (this.#socket ??= this.#open());
    const id = ++this.#sequence;
    this.#write(socket, { kind: "request", id, request, caller, forward: true });
    return new Promise((resolve) => this.#waiting.set(id, resolve));
  }

  close(): void {
    this.#socket?.destroy();
    this.#grpc.close();
  }

  #open(): Socket {
    const [host, port] = this.#address.split(":");
    const socket = connect({ host, port: Number(port), noDelay: true });
    const reader = new FrameReader(serverCodec, Infinity);
    socket.on("error", () => {});
    socket.on("data", (chunk: Buffer) => {
      reader.push(chunk);
      reader.take((message) => {
        if (message.kind !== "reply") return true;
        this.#waiting.get(message.id)?.(message.reply.ok ? "ok" : message.reply.failure.code);
        this.#waiting.delete(message.id);
        return true;
      });
    });
    socket.on("close", () => {
      this.#socket = undefined;
      for (const resolve of this.#waiting.values()) resolve("closed");
      this.#waiting.clear();
    });
    socket.write(MAGIC, "latin1");
    this.#write(socket, { kind: "hello", program: "test", version: CLIENT_VERSION });
    this.#write(socket, { kind: "authenticate", user: "a", password: PASSWORD });
    return socket;
  }

  #write(socket: Socket, message: ClientMessage): void {
    this.#writer.add(message);
    socket.write(this.#writer.take());
  }
}

/** Returns the position in `UNARY` and the message, if the etcd API has such a request. */
function toEtcd(request: Request): readonly [number, object?] | undefined {
  if (request.kind === "range") return [0, convert.rangeRequest(request)];
  if (request.kind === "put") return [1, convert.putRequest(request)];
  if (request.kind === "deleteRange") return [2, convert.deleteRequest(request)];
  return request.kind === "txn" ? [3, convert.txnRequest(request)] : undefined;
}
