/**
 * The clients that write to a cluster during the failover benchmark, through the SDK or the etcd
 * API.
 */
import { Client, credentials } from "@grpc/grpc-js";
import type { Bytes } from "../src/base/bytes.ts";
import { connect } from "../src/sdk/index.ts";
import { putCall } from "./etcd-messages.ts";
import { VALUE } from "./workload.ts";

/** The timeout of an etcd API call. After an error, the writer switches to the next endpoint. */
const DEADLINE_MS = 250;

export interface Writer {
  /** Rejects unless the write was acknowledged. */
  put(key: string): Promise<void>;
  close(): Promise<void>;
}

/** Returns a writer that uses the SDK with its default settings. */
export async function sdkWriter(ports: readonly number[]): Promise<Writer> {
  const hosts = ports.map((port) => `127.0.0.1:${port}`).join(",");
  const q = await connect(`quorate://${hosts}`, { service: "failover" });
  const { keyspace } = q.commitment;
  const value = VALUE as Bytes;
  return {
    put: async (key) => void (await keyspace.call({ kind: "put", key: key as Bytes, value })),
    close: () => q.close(),
  };
}

export function etcdWriter(ports: readonly number[]): Writer {
  const clients = ports.map(
    (port) => new Client(`127.0.0.1:${port}`, credentials.createInsecure()),
  );
  let turn = 0;
  return {
    put: (key) => {
      const client = clients[turn % clients.length] as Client;
      const { path, body } = putCall(key, VALUE);
      const deadline = Date.now() + DEADLINE_MS;
      return new Promise((done, failed) => {
        const ended = (error: Error | null): void => {
          if (error === null) return done();
          turn++;
          failed(error);
        };
        client.makeUnaryRequest(path, identity, identity, body.subarray(5), { deadline }, ended);
      });
    },
    close: async () => clients.forEach((client) => client.close()),
  };
}

function identity(bytes: Buffer): Buffer {
  return bytes;
}
