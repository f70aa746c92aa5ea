/**
 * The etcd requests that the benchmarks send, as prepared gRPC bodies. The load generator spends no
 * time on encoding, so the benchmark measures the server.
 */
type Field = Buffer;

function varint(value: bigint): Buffer {
  const bytes: number[] = [];
  let rest = value;
  while (rest >= 0x80n) {
    bytes.push(Number(rest & 0x7fn) | 0x80);
    rest >>= 7n;
  }
  bytes.push(Number(rest));
  return Buffer.from(bytes);
}

function bytesField(field: number, value: string): Field {
  const bytes = Buffer.from(value, "latin1");
  return Buffer.concat([varint(BigInt((field << 3) | 2)), varint(BigInt(bytes.length)), bytes]);
}

function integerField(field: number, value: bigint): Field {
  return Buffer.concat([varint(BigInt(field << 3)), varint(value)]);
}

/**
 * Joins the fields and adds gRPC's five-byte prefix, which holds the compression flag (0) and the
 * length.
 */
function frameMessage(...fields: readonly Field[]): Buffer {
  const message = Buffer.concat(fields);
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** The path of a gRPC method and an encoded request. */
export interface PreparedCall {
  readonly path: string;
  readonly body: Buffer;
}

export function putCall(key: string, value: string): PreparedCall {
  return {
    path: "/etcdserverpb.KV/Put",
    body: frameMessage(bytesField(1, key), bytesField(2, value)),
  };
}

/** Prepares a linearizable read of one key. */
export function getCall(key: string): PreparedCall {
  return { path: "/etcdserverpb.KV/Range", body: frameMessage(bytesField(1, key)) };
}

/** Encodes the request that creates a watch of `key` on a `/etcdserverpb.Watch/Watch` stream. */
export function watchCreate(key: string): Buffer {
  const create = bytesField(1, key);
  return frameMessage(bytesField(1, create.toString("latin1")));
}

export function leaseGrantCall(id: bigint, ttlS: number): PreparedCall {
  return {
    path: "/etcdserverpb.Lease/LeaseGrant",
    body: frameMessage(integerField(1, BigInt(ttlS)), integerField(2, id)),
  };
}

export function lockCall(name: string, lease: bigint): PreparedCall {
  return {
    path: "/v3lockpb.Lock/Lock",
    body: frameMessage(bytesField(1, name), integerField(2, lease)),
  };
}

/** Prepares the call that releases the lock acquired by `lockCall(name, lease)`. */
export function unlockCall(name: string, lease: bigint): PreparedCall {
  return {
    path: "/v3lockpb.Lock/Unlock",
    body: frameMessage(bytesField(1, `${name}/${lease.toString(16)}`)),
  };
}
