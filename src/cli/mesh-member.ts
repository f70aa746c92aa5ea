/**
 * Queries a member of a mesh without joining the mesh.
 *
 * Invariants:
 * - I1 The key comes from a file or the environment. No error shows it.
 * - I2 Callers that ask at the same time share one request.
 */
import { fail } from "../base/errors.ts";
import { readTextFile } from "../host/text.ts";
import { requireKeys } from "../mesh/arguments.ts";
import type { MeshExplanation } from "../mesh/explanation.ts";
import { parseHostPort } from "../mesh/transport.ts";
import { inspectMesh } from "../sdk/start-mesh.ts";
import { invalid } from "../structures/arguments.ts";
import type { Context } from "./context.ts";
import type { Flags } from "./flags.ts";

export interface RemoteMember {
  readonly name: string;
  explain(): Promise<MeshExplanation>;
}

/** `target` is `MESH@HOST:PORT`. Does no network I/O. Throws INVALID or CONFIG. */
export function remoteMember(
  context: Context,
  flags: Flags,
  target: string,
  timeoutMs: number = context.timeoutMs,
): RemoteMember {
  const [, name = "", address = ""] = /^(.+)@([^@]+)$/.exec(target) ?? [];
  if (parseHostPort(address) === undefined)
    throw invalid("mesh", "the member", target, "MESH@HOST:PORT, such as web@127.0.0.1:7946");
  const options = { keys: keysOf(context, flags), signal: context.interrupt, timeoutMs };
  let asking: Promise<MeshExplanation> | undefined;
  const ask = (): Promise<MeshExplanation> =>
    inspectMesh(name, address, options).finally(() => (asking = undefined));
  return { name, explain: () => (asking ??= ask()) };
}

function keysOf({ environment, tls }: Context, flags: Flags): readonly Uint8Array[] | undefined {
  const file = flags.text("mesh-key-file");
  const object = file === undefined ? "QUORATE_MESH_KEY" : "--mesh-key-file";
  const remedy =
    "Put a key from quorate mesh keygen into QUORATE_MESH_KEY, or into the file of --mesh-key-file.";
  if (tls?.key !== undefined && tls.cert === undefined)
    throw fail("INVALID", { object: "--key", what: "is for TLS, not for a mesh", remedy });
  try {
    const key = file === undefined ? environment[object] : readTextFile(file);
    return key === undefined ? undefined : requireKeys(object, [key]);
  } catch (error) {
    // The path is left out, because a user may have given the key in its place.
    const { syscall, code } = error as NodeJS.ErrnoException;
    const what = syscall ? `cannot be read (${code})` : "is not UTF-8 with 32 bytes in base64";
    throw fail("CONFIG", { object, what, remedy });
  }
}
