/**
 * `Maintenance/Snapshot`: streams the current state in Quorate's snapshot file format.
 *
 * Invariants:
 * - I1 The bytes of a successful stream form a file that `quorate snapshot restore` accepts.
 * - I2 The last message holds the hash of all previous bytes, as etcd clients expect.
 * - I3 The state is read at a single revision, only as fast as the client receives it.
 *
 * Unlike in etcd, `remainingBytes` is an estimate, because the snapshot's size is not known in
 * advance.
 */
import { fromArray } from "../../base/bytes.ts";
import { trailerPadding } from "../../store/driver/snapshot-files.ts";
import { catchUp } from "../../store/service/cluster/catch-up.ts";
import { MAINTENANCE, type SnapshotResponse } from "../../wire/etcd/cluster.ts";
import { GRPC, RpcStatus } from "../grpc/status.ts";
import type { Init } from "../../wire/protobuf.ts";
import type { StreamMethod } from "../grpc/method.ts";
import { serverStream } from "../grpc/server-stream.ts";
import type { EtcdContext } from "./context.ts";

/** Maximum payload per message, small enough for every client. */
const BLOB_BYTES_MAX: number = 1 << 20;

export function snapshotMethods(
  context: EtcdContext,
): readonly (readonly [string, StreamMethod])[] {
  return [
    serverStream(MAINTENANCE.snapshot, (_request, send, signal) => snapshot(context, send, signal)),
  ];
}

async function snapshot(
  context: EtcdContext,
  send: (message: Init<SnapshotResponse>) => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  await catchUp(context.driver, context.clock);
  const { bytes, revision } = context.driver.status();
  const header = context.header(revision);
  const digest = context.sha256();
  let sent = 0;
  const sendAll = async (piece: Uint8Array): Promise<void> => {
    digest.add(piece);
    for (let from = 0; from < piece.length; from += BLOB_BYTES_MAX) {
      if (signal.aborted) throw new RpcStatus(GRPC.cancelled, "context canceled");
      const to = Math.min(piece.length, from + BLOB_BYTES_MAX);
      sent += to - from;
      const remainingBytes = Math.max(1, bytes - sent);
      await send({ header, remainingBytes, blob: fromArray(piece, from, to) });
    }
  };
  await context.driver.snapshot(sendAll);
  await sendAll(trailerPadding(sent));
  await send({ header, blob: fromArray(digest.take()) });
}
