/**
 * A named lock, read/write lock, semaphore or election: a queue of contenders, and the rule that
 * decides which of them hold it.
 */
import { utf8 } from "../../../base/bytes.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Name } from "../../kit/values/name.ts";
import { type Kind, objectOf, type PrimitiveObject } from "../../kit/object/object.ts";
import type { Rule } from "./rules.ts";

/** The queue of one object, or the queues of `q.locks`. */
export interface Queues extends Pick<PrimitiveObject, "layer" | "object" | "prefix"> {
  readonly primitive: string;
  readonly rule: Rule;
  /** Whether etcd programs share the queue. */
  readonly etcdName: boolean;
  /** For `q.locks`: the name and the prefix of each lock. The first prefix is `prefix`. */
  readonly names?: readonly string[];
  readonly prefixes?: readonly string[];
}

export type LockObject = PrimitiveObject & Queues;

/**
 * Creates a `LockObject`, without I/O. Throws INVALID for an invalid name, and GUARANTEE if the
 * backend lacks a required guarantee.
 */
export function lockObject(
  on: OnCommitment,
  kind: Kind,
  name: Name,
  rule: Rule,
  etcdName = false,
): LockObject {
  const object = objectOf(on, kind, name);
  const prefix = etcdName ? utf8(`${object.name}/`) : object.prefix;
  return Object.assign(object, { primitive: kind.name, prefix, rule, etcdName });
}

/**
 * Throws INVALID if the object is shared with etcd programs, because they would ignore `feature`.
 */
export function refuseIfShared(on: LockObject, feature: string): void {
  if (!on.etcdName) return;
  const what = `is shared with etcd programs, which do not support ${feature}`;
  throw on.invalid(what, `Do not use ${feature} with etcdName.`);
}
