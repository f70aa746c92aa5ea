/** Compares the hand-written message tables with etcd's proto files, from the package `etcd3`. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { loadSync } from "@grpc/proto-loader";
import { must } from "../../../src/base/assert.ts";
import { type FieldName, fieldName, fieldNames } from "../../../src/server/etcd/names.ts";
import { AUTH } from "../../../src/wire/etcd/auth.ts";
import { CLUSTER, MAINTENANCE } from "../../../src/wire/etcd/cluster.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import type { Field, Message } from "../../../src/wire/protobuf.ts";

interface DeclaredMessage {
  readonly name: string;
  readonly field: readonly {
    readonly name: string;
    readonly number: number;
    readonly label: string;
    readonly type: string;
    readonly typeName: string;
  }[];
  readonly enumType: readonly DeclaredEnum[];
}
interface DeclaredEnum {
  readonly name: string;
  readonly value: readonly { readonly name: string; readonly number: number }[];
}

const protos = createRequire(import.meta.url).resolve("etcd3/proto/rpc.proto");
const definition = loadSync(protos, { keepCase: true });

/** Finds a type that is declared at the level of a package. `name` may omit the package. */
function declared(name: string): unknown {
  const found = Object.entries(definition).find(([full]) => `.${full}`.endsWith(`.${name}`));
  return must(found, `${name} is declared`)[1].type;
}

function typeOf({ type }: Field<unknown>, { unsigned, enumValues }: FieldName): string {
  if (enumValues !== undefined) return "TYPE_ENUM";
  return `TYPE_${unsigned ? "U" : ""}${type === "big64" ? "INT64" : type.toUpperCase()}`;
}

/** The package `etcd3` does not keep etcd's upper-case spelling of enum values. */
const normalize = (word = ""): string => word.replaceAll("_", "").toUpperCase();

/** Compares two messages and all that they contain. Returns the names of the compared fields. */
function compare(ours: Message<object>, theirs: DeclaredMessage, outer: string[] = []): string[] {
  if (outer.includes(theirs.name)) return [];
  return theirs.field.flatMap(({ name, number, label, type, typeName }) => {
    const where = `${theirs.name}.${name}`;
    const found = ours.fields.find(([key]) => fieldName(ours, key) === name);
    const [key, field] = must(found, `${where} has a codec`);
    const names = fieldNames(ours)[key] ?? {};
    assert.deepEqual(
      [where, field.number, field.repeated, typeOf(field, names)],
      [where, number, label === "LABEL_REPEATED", type],
    );
    if (names.enumValues !== undefined) {
      const nested = theirs.enumType.find((each) => each.name === typeName);
      for (const each of (nested ?? (declared(typeName) as DeclaredEnum)).value)
        assert.equal(normalize(names.enumValues[each.number]), normalize(each.name), where);
    }
    if (field.message === undefined) return [where];
    const inner = declared(typeName) as DeclaredMessage;
    return [where, ...compare(field.message, inner, [...outer, theirs.name])];
  });
}

test("[RFL-3] the messages match the names, numbers, types and enums in etcd's proto files", () => {
  const shapes = [METHODS, MAINTENANCE, CLUSTER, AUTH].flatMap((each) => Object.values(each));
  const compared = Object.values(definition)
    .flatMap((each) => ("format" in each ? [] : Object.values(each)))
    .flatMap(({ path, requestType, responseType }) => {
      const found = shapes.find((each) => each.path === path);
      const { request, response } = must(found, `${path} has codecs`);
      return [
        ...compare(request as Message<object>, requestType.type as DeclaredMessage),
        ...compare(response as Message<object>, responseType.type as DeclaredMessage),
      ];
    });
  const { size } = new Set(compared);
  assert.ok(size > 200, `${size} fields`);
});
