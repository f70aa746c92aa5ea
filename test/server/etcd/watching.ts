/** Helpers for the watch tests. */
import type { Bytes } from "../../../src/base/bytes.ts";
import { METHODS, type WatchResponse } from "../../../src/wire/etcd/messages.ts";
import type { GrpcStream, GrpcClient } from "./grpc-client.ts";

const b = (text: string): Bytes => text as Bytes;

/** A stream of the Watch service. */
export type WatchStream = GrpcStream<object, WatchResponse>;

export function open(client: GrpcClient): WatchStream {
  return client.openStream(METHODS.watch) as unknown as WatchStream;
}

export function put(
  client: GrpcClient,
  key: string,
  value: string,
): Promise<{ readonly header?: { readonly revision: number } | undefined }> {
  return client.call(METHODS.put, { key: b(key), value: b(value) });
}
