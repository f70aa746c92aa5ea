/**
 * Decides what a request may do.
 *
 * Invariants:
 * - I1 A route reaches the store only through a `Grant`.
 * - I2 A request can narrow the namespace of its grant, but never widen it.
 * - I3 A response that waited checks the permission again before it is sent.
 * - I4 A permission that is not fully understood grants nothing.
 */
import * as z from "zod";
import type { Bytes } from "../base/bytes.ts";
import { fail, type QuorateError } from "../base/errors.ts";
import type { ClusterMember } from "../contract/cluster.ts";
import type { CommitmentLayer, OnCommitment } from "../contract/layer.ts";
import * as is from "../mechanisms/kit/methods/method-schemas.ts";
import { type Name, nameText, prefixOf } from "../mechanisms/kit/values/name.ts";
import { validate } from "./input.ts";
import type { MeshSource } from "./meshes.ts";

/** What a caller may do. By default it is a tenant, which gets only the methods of the protocol. */
export interface Permission {
  readonly access: "read" | "write";
  /** Who the caller is, for the log of actions. It grants nothing. Default: `unknown`. */
  readonly user?: string | undefined;
  /**
   * The caller sees only this namespace, as with `q.namespace(name)`. Leave the field out to give
   * access to the whole store. The value `undefined` is an error.
   */
  readonly namespace?: Exclude<Name, number>;
  /**
   * Makes the caller a service, as `connect("https://…")` requires. A service can write any record
   * of its namespace, has no quota, and can slow the store. Give it only to code that you trust.
   */
  readonly keyspace?: boolean | undefined;
  /**
   * How much a tenant with a namespace may store. Default: a sixteenth of the store's quota, or
   * 64 MiB if the store has none.
   */
  readonly quotaBytes?: number | undefined;
}

/** It refuses unknown fields, because a misspelt `namespace` would grant the whole store. */
export const permissionSchema: z.ZodObject = is
  .object({
    access: z.enum(["read", "write"]),
    user: is.key.optional(),
    namespace: z.unknown().optional(),
    keyspace: z.boolean().optional(),
    quotaBytes: is.positive.optional(),
  })
  .refine(
    (given) => given.quotaBytes === undefined || ("namespace" in given && !given.keyspace),
    "quotaBytes needs a namespace, and has no effect with keyspace",
  );

/**
 * Returns the permission of a request, or undefined to refuse it with status 401. It is called
 * again after a long poll and before each event of a stream, so it must not read the body. If it throws
 * or returns an invalid permission, the handler logs that and responds with status 503.
 */
export type Authorize = (
  request: Request,
) => Permission | undefined | Promise<Permission | undefined>;

/** The store as one caller sees it. */
export interface Grant extends OnCommitment {
  readonly access: Permission["access"];
  /** True for a service, which may use the keyspace route. */
  readonly hasKeyspace: boolean;
  /** Set for a tenant with a namespace. Its load and storage are limited to protect the others. */
  readonly tenant?: Pick<Permission, "quotaBytes"> | undefined;
  /** Set if the caller is a user of this server. All its tokens share one limit of watches. */
  readonly user?: string | undefined;
  /** The `user` of a permission. Only the log uses it. */
  readonly actor?: string | undefined;
  /** Throws UNAUTHENTICATED or PERMISSION_DENIED if the permission has ended. */
  check(): Promise<void>;
  /** Lists the cluster's members. Only a server that is a member has this. */
  members?(): readonly ClusterMember[];
  /** The meshes that the caller may see. Absent inside a namespace. */
  readonly meshes?: readonly MeshSource[] | undefined;
}

/** Wraps a user's function. Its errors and invalid results go to the log, and become UNAVAILABLE. */
export function checkedAuthorize(
  authorize: Authorize,
  logger: CommitmentLayer["logger"],
): Authorize {
  return async (request) => {
    try {
      const permission = await authorize(request);
      if (!permission) return undefined;
      validate("its result", permissionSchema, permission);
      if (!("namespace" in permission)) return permission;
      if (typeof permission.namespace !== "string" && !Array.isArray(permission.namespace))
        throw new TypeError(`namespace must be text or a list, not ${typeof permission.namespace}`);
      nameText(permission.namespace, "namespace");
      return permission;
    } catch (error) {
      logger?.warn(`protocol: authorize failed: ${String(error)}`);
      throw cannotAuthorize();
    }
  };
}

/** Returns the grant of a request. `authorize` must validate its result. Throws UNAUTHENTICATED. */
export async function grantOf<R>(
  on: OnCommitment,
  authorize: (request: R) => ReturnType<Authorize>,
  request: R,
  meshes?: Grant["meshes"],
): Promise<Grant> {
  const decide = async (): Promise<Omit<Grant, "check">> => {
    const permission = await authorize(request);
    if (permission?.access !== "read" && permission?.access !== "write") throw unauthenticated();
    const { access, keyspace: hasKeyspace = false, quotaBytes, user: actor } = permission;
    // An empty or missing name must never give access to the whole store.
    const names = "namespace" in permission ? [permission.namespace as Name] : [];
    const tenant = hasKeyspace || names.length === 0 ? undefined : { quotaBytes };
    return { commitment: inNamespace(on.commitment, names), access, hasKeyspace, tenant, actor };
  };
  const first = await decide();
  const check = async (): Promise<void> => {
    const { commitment, access, hasKeyspace } = await decide();
    const isWeaker =
      (first.access === "write" && access === "read") || (first.hasKeyspace && !hasKeyspace);
    if (isWeaker || commitment.prefix !== first.commitment.prefix)
      throw fail("PERMISSION_DENIED", {
        object: "request",
        what: "its permission has changed",
        remedy: "Send the request again.",
      });
  };
  const isConfined = first.commitment.prefix !== on.commitment.prefix;
  return { ...first, check, meshes: isConfined ? undefined : meshes };
}

/** Returns `layer` inside nested namespaces. Throws INVALID for an invalid name. */
export function inNamespace(layer: CommitmentLayer, names: readonly Name[]): CommitmentLayer {
  if (names.length === 0) return layer;
  const nested = names.map((name) => prefixOf("ns", nameText(name, "namespace")));
  return { ...layer, prefix: (layer.prefix + nested.join("")) as Bytes };
}

export function unauthenticated(): QuorateError {
  return fail("UNAUTHENTICATED", {
    object: "request",
    what: "has no valid credentials",
    remedy: "Sign in, or send the header Authorization: Bearer TOKEN.",
  });
}

/** Returns the error for a server that cannot check credentials. The credentials may be valid. */
export function cannotAuthorize(): QuorateError {
  return fail("UNAVAILABLE", {
    object: "request",
    what: "the server cannot check credentials now, and its log has the cause",
    remedy: "Try again later, or tell the operator.",
    outcome: "definite",
  });
}

/** Throws PERMISSION_DENIED unless the caller may write. */
export function requireWrite({ access }: Grant, object: string): void {
  if (access === "write") return;
  const what = "changes the store, but this caller may only read";
  throw fail("PERMISSION_DENIED", { object, what, remedy: "Use credentials that may write." });
}
