/**
 * Converts messages to and from the JSON of etcd's gateway.
 *
 * Invariants:
 * - I1 Fields with a zero value are omitted. A nested message is written if it is present, even
 *   when empty.
 * - I2 64-bit integers are written as strings, and read from strings or numbers. Digits beyond 2^53
 *   are not lost.
 * - I3 Field names are accepted in etcd's spelling and in camel case. Unknown fields are ignored.
 * - I4 A value of the wrong type throws `RpcStatus` INVALID_ARGUMENT.
 *
 * Source: proto3's JSON mapping with grpc-gateway v1's settings (original names, no zero values).
 */
import type { Bytes } from "../../base/bytes.ts";
import { fromBase64, toBase64 } from "../../base/base64.ts";
import { GRPC, RpcStatus } from "../grpc/status.ts";
import { splitList, type LongList } from "../grpc/chunks.ts";
import type { Field, Message } from "../../wire/protobuf.ts";
import { fieldName, fieldNames, type FieldName } from "./names.ts";

const DEPTH_MAX = 64;
const INT64_MAX: bigint = (1n << 63n) - 1n;
const UINT64_MAX: bigint = (1n << 64n) - 1n;
const SAFE: bigint = BigInt(Number.MAX_SAFE_INTEGER);

interface NamedField extends FieldName {
  readonly key: string;
  readonly name: string;
  readonly field: Field<unknown>;
}
interface Shape {
  readonly fields: readonly NamedField[];
  /** The fields, keyed by each accepted spelling of their names. */
  readonly byName: ReadonlyMap<string, NamedField>;
}
const shapes = new WeakMap<Message<object>, Shape>();

function shapeOf(message: Message<object>): Shape {
  const known = shapes.get(message);
  if (known !== undefined) return known;
  const names = fieldNames(message);
  const fields = message.fields.map(([key, field]): NamedField => {
    return { ...names[key], key, field, name: fieldName(message, key) };
  });
  const byName = new Map(
    fields.flatMap((each) => [
      [toCamelCase(each.name), each],
      [each.name, each],
    ]),
  );
  const shape = { fields, byName };
  shapes.set(message, shape);
  return shape;
}

function toCamelCase(name: string): string {
  return name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
}

/** Converts a message to an object for `JSON.stringify`. */
export function toJson(message: Message<object>, value: object): object {
  const given = value as Readonly<Record<string, unknown>>;
  const out: Record<string, unknown> = {};
  for (const named of shapeOf(message).fields) {
    const each = given[named.key];
    if (each === undefined) continue;
    const { field } = named;
    if (field.repeated) {
      const list = each as readonly unknown[];
      if (list.length > 0) out[named.name] = list.map((one) => scalarToJson(named, one));
    } else if (field.type === "message" || each !== ZEROS[field.type]) {
      out[named.name] = scalarToJson(named, each);
    }
  }
  return out;
}

/**
 * Yields the JSON text of `value` in chunks, by splitting one repeated field. That field is written
 * last, which is safe because field order does not matter in JSON.
 */
export function* jsonChunks(
  message: Message<object>,
  value: object,
  long: LongList,
): Generator<string> {
  const { fields } = shapeOf(message);
  const { name } = fields.find(({ key }) => key === long.name) ?? long;
  const of = long.field.message as Message<object>;
  const rest = JSON.stringify(toJson(message, { ...value, [long.name]: undefined }));
  let before = `${rest.slice(0, -1)}${rest === "{}" ? "" : ","}"${name}":[`;
  for (const piece of splitList(long, value)) {
    const text = JSON.stringify(piece.map((each) => toJson(of, each as object)));
    yield before + text.slice(1, -1);
    before = ",";
  }
  yield "]}";
}

const ZEROS: Readonly<Record<Field<unknown>["type"], unknown>> = {
  bytes: "",
  string: "",
  bool: false,
  int64: 0,
  big64: 0n,
  int32: 0,
  message: undefined,
};

function scalarToJson({ field, unsigned, enumValues }: NamedField, value: unknown): unknown {
  switch (field.type) {
    case "bytes":
      return toBase64(value as Bytes);
    case "int64":
      return String(value);
    case "big64":
      return String(unsigned === true ? BigInt.asUintN(64, value as bigint) : value);
    case "int32":
      return enumValues?.[value as number] ?? value;
    case "message":
      return toJson(field.message as Message<object>, value as object);
    default:
      return value;
  }
}

function invalidJson(what: string): RpcStatus {
  return new RpcStatus(GRPC.invalidArgument, `json: ${what}`);
}

/**
 * Parses `text` as a message. Throws `RpcStatus` if the JSON is malformed or a field has the wrong
 * type.
 */
export function parseJson<T extends object>(message: Message<T>, text: string): T {
  let value: unknown;
  try {
    // Parse first: on an unterminated string, quoting would take quadratic time.
    value = JSON.parse(text);
    if (/[[:,]\s*-?\d{16}/.test(text)) value = JSON.parse(quoteLargeIntegers(text));
  } catch (error) {
    throw invalidJson(error instanceof Error ? error.message : "cannot be read");
  }
  return fromJson(message as unknown as Message<object>, value ?? {}, DEPTH_MAX) as T;
}

/** Quotes large integers, so that `JSON.parse` does not round them. */
function quoteLargeIntegers(text: string): string {
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, (token) =>
    /^-?\d{16,}$/.test(token) ? `"${token}"` : token,
  );
}

function fromJson(message: Message<object>, value: unknown, depth: number): object {
  if (typeof value !== "object" || value === null || Array.isArray(value))
    throw invalidJson(`${kindOf(value)} where an object is expected`);
  if (depth === 0) throw invalidJson("objects nested too deeply");
  const shape = shapeOf(message);
  const out: Record<string, unknown> = {};
  for (const { key, field } of shape.fields) out[key] = field.zero;
  for (const [name, each] of Object.entries(value)) {
    const named = shape.byName.get(name);
    if (named === undefined || each === null) continue;
    if (!named.field.repeated) out[named.key] = scalarFromJson(named, each, depth);
    else if (Array.isArray(each))
      out[named.key] = each.map((one) => scalarFromJson(named, one, depth));
    else throw invalidJson(`${kindOf(each)} where ${named.name} expects a list`);
  }
  return out;
}

function scalarFromJson(named: NamedField, value: unknown, depth: number): unknown {
  const { field, name } = named;
  const found = READ[field.type](value, named, depth);
  if (found === undefined) throw invalidJson(`${kindOf(value)} that is not valid for ${name}`);
  return found;
}

/** Converts a JSON value to a field value. Returns undefined if it is invalid for the field. */
type Read = (value: unknown, named: NamedField, depth: number) => unknown;

const READ: Readonly<Record<Field<unknown>["type"], Read>> = {
  bytes: (value) => (typeof value === "string" ? fromBase64(value) : undefined),
  string: (value) => (typeof value === "string" ? value : undefined),
  bool: (value) => (typeof value === "boolean" ? value : undefined),
  int64: (value, named) => {
    const number = parseInteger(value, named);
    if (number === undefined) return undefined;
    const nearest = number > SAFE ? SAFE : number < -SAFE ? -SAFE : number;
    return Number(nearest);
  },
  big64: (value, named) => {
    const number = parseInteger(value, named);
    return number === undefined ? undefined : BigInt.asIntN(64, number);
  },
  int32: (value, { enumValues }) => {
    if (typeof value !== "string" || enumValues === undefined)
      return Number.isInteger(value) && Math.abs(value as number) < 2 ** 31 ? value : undefined;
    const at = enumValues.indexOf(value);
    return at < 0 ? undefined : at;
  },
  message: (value, { field }, depth) =>
    fromJson(field.message as Message<object>, value, depth - 1),
};

function parseInteger(value: unknown, { unsigned }: NamedField): bigint | undefined {
  const text = typeof value === "number" ? String(value) : value;
  if (typeof text !== "string" || !/^-?\d{1,20}$/.test(text)) return undefined;
  const number = BigInt(text);
  const [least, most] = unsigned === true ? [0n, UINT64_MAX] : [-INT64_MAX - 1n, INT64_MAX];
  return number >= least && number <= most ? number : undefined;
}

function kindOf(value: unknown): string {
  if (value === null) return "null";
  if (Array.isArray(value)) return "a list";
  return `a ${typeof value}`;
}
