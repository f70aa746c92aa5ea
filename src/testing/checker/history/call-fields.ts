/**
 * JSON codecs for every call and its result, as specified in `docs/internals/spec/history.md`.
 *
 * Invariants:
 * - I1 Each kind of call has a codec. The compiler checks against the contract's types that no
 *   field is missing.
 */
import type {
  Compare,
  DeleteRangeRequest,
  DeleteRangeResponse,
  KeyValue,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  TxnOperation,
  TxnOperationResponse,
  TxnRequest,
  TxnResponse,
} from "../../../contract/requests.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { Answer, AnswerOf, Call, GuardedCall } from "./calls.ts";
import {
  bytes,
  withDefault,
  type Field,
  flag,
  id,
  lazy,
  list,
  nullable,
  number,
  oneOf,
  optional,
  record,
  string,
  union,
  integer,
} from "./fields.ts";

export const keyValue: Field<KeyValue> = record<KeyValue>({
  key: bytes,
  value: withDefault(bytes, "" as Bytes),
  createRevision: withDefault(integer, 0),
  modRevision: integer,
  version: withDefault(integer, 0),
  lease: withDefault(id, 0n),
});

const range = record<Omit<RangeRequest, "bytesMax" | "pageBytes">>({
  kind: oneOf("range"),
  key: bytes,
  end: optional(bytes),
  revision: optional(integer),
  limit: optional(integer),
  sort: optional(
    record<NonNullable<RangeRequest["sort"]>>({
      target: oneOf("key", "version", "create", "mod", "value"),
      order: oneOf("none", "ascend", "descend"),
    }),
  ),
  keysOnly: optional(flag),
  countOnly: optional(flag),
  skipCount: optional(flag),
  minModRevision: optional(integer),
  maxModRevision: optional(integer),
  minCreateRevision: optional(integer),
  maxCreateRevision: optional(integer),
  consistency: optional(oneOf("linearizable", "serializable", "read-your-writes")),
});
const put = record<PutRequest>({
  kind: oneOf("put"),
  key: bytes,
  value: bytes,
  lease: optional(id),
  prevKv: optional(flag),
  ignoreValue: optional(flag),
  ignoreLease: optional(flag),
});
const deleteRange = record<DeleteRangeRequest>({
  kind: oneOf("deleteRange"),
  key: bytes,
  end: optional(bytes),
  prevKv: optional(flag),
});

const numericTarget = <K extends "version" | "create" | "mod">(
  kind: K,
): Field<{ readonly kind: K; readonly value: number }> =>
  record<{ readonly kind: K; readonly value: number }>({
    kind: oneOf(kind),
    value: integer,
  } as never);
const target = union<Compare["target"]>("kind", {
  version: numericTarget("version"),
  create: numericTarget("create"),
  mod: numericTarget("mod"),
  lease: record<{ readonly kind: "lease"; readonly value: bigint }>({
    kind: oneOf("lease"),
    value: id,
  }),
  value: record<{ readonly kind: "value"; readonly value: Bytes }>({
    kind: oneOf("value"),
    value: bytes,
  }),
});
const operation: Field<TxnOperation> = lazy(() =>
  union<TxnOperation>("kind", { range, put, deleteRange, txn }),
);
const txn: Field<TxnRequest> = record<TxnRequest>({
  kind: oneOf("txn"),
  compare: list(
    record<Compare>({
      key: bytes,
      end: optional(bytes),
      result: oneOf("equal", "greater", "less", "notEqual"),
      target,
    }),
  ),
  success: list(operation),
  failure: list(operation),
});

const register = nullable(string);
const key = optional(string);

export const callField: Field<Call> = union<Call>("kind", {
  range,
  put,
  deleteRange,
  txn,
  leaseGrant: record({ kind: oneOf("leaseGrant"), id, ttlMs: number }),
  leaseRevoke: record({ kind: oneOf("leaseRevoke"), id }),
  leaseKeepAlive: record({ kind: oneOf("leaseKeepAlive"), id }),
  compact: record({ kind: oneOf("compact"), revision: integer, physical: optional(flag) }),
  read: record({ kind: oneOf("read"), key, final: optional(flag) }),
  write: record({ kind: oneOf("write"), key, value: register }),
  append: record({ kind: oneOf("append"), key, value: string }),
  cas: record({ kind: oneOf("cas"), key, from: register, to: register }),
  transact: record({
    kind: oneOf("transact"),
    steps: list(
      union("kind", {
        read: record({ kind: oneOf("read"), key: string }),
        write: record({ kind: oneOf("write"), key: string, value: register }),
      }),
    ),
  }),
  acquire: record({ kind: oneOf("acquire"), name: string }),
  campaign: record({ kind: oneOf("campaign"), name: string }),
  release: record({ kind: oneOf("release"), name: string, token: integer }),
  resign: record({ kind: oneOf("resign"), name: string, token: integer }),
  guarded: record<GuardedCall>({
    kind: oneOf("guarded"),
    resource: string,
    token: integer,
    holder: string,
  }),
});

const rangeAnswer = {
  revision: integer,
  kvs: withDefault<readonly KeyValue[]>(list(keyValue), []),
  more: withDefault(flag, false),
  count: integer,
};
const putAnswer = { revision: integer, prevKv: optional(keyValue) };
const deleteAnswer = {
  revision: integer,
  deleted: integer,
  prevKvs: withDefault<readonly KeyValue[]>(list(keyValue), []),
};
const responses = lazy(() => list(operationResponse));
const txnAnswer = { revision: integer, succeeded: flag, responses };
type Kind<K extends string, T> = { readonly kind: K } & T;
const operationResponse: Field<TxnOperationResponse> = union<TxnOperationResponse>("kind", {
  range: record<Kind<"range", RangeResponse>>({ kind: oneOf("range"), ...rangeAnswer }),
  put: record<Kind<"put", PutResponse>>({ kind: oneOf("put"), ...putAnswer }),
  deleteRange: record<Kind<"deleteRange", DeleteRangeResponse>>({
    kind: oneOf("deleteRange"),
    ...deleteAnswer,
  }),
  txn: record<Kind<"txn", TxnResponse>>({ kind: oneOf("txn"), ...txnAnswer }),
});
const revisionOnly = record<{ readonly revision: number }>({ revision: integer });
const nothing = record<Record<never, never>>({});
const acquired = record<AnswerOf["acquire"]>({
  token: nullable(integer),
  place: optional(integer),
});
const released = record<AnswerOf["release"]>({ held: flag });

const answers: { readonly [K in keyof AnswerOf]: Field<AnswerOf[K]> } = {
  range: record<RangeResponse>(rangeAnswer),
  put: record<PutResponse>(putAnswer),
  deleteRange: record<DeleteRangeResponse>(deleteAnswer),
  txn: record<TxnResponse>(txnAnswer),
  leaseGrant: record<AnswerOf["leaseGrant"]>({ revision: integer, id, ttlMs: number }),
  leaseRevoke: revisionOnly,
  leaseKeepAlive: record<AnswerOf["leaseKeepAlive"]>({ revision: integer, ttlMs: number }),
  compact: revisionOnly,
  read: record<AnswerOf["read"]>({ value: register }),
  write: nothing,
  append: nothing,
  cas: record<AnswerOf["cas"]>({ done: flag }),
  transact: record<AnswerOf["transact"]>({ values: list(register) }),
  acquire: acquired,
  campaign: acquired,
  release: released,
  resign: released,
  guarded: record<AnswerOf["guarded"]>({ accepted: flag }),
};

/** Returns the codec for the result of a call of this kind. */
export function answerField(kind: Call["kind"]): Field<Answer> {
  return answers[kind] as Field<Answer>;
}
