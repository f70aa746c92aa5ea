/** A backend as the suites see it. Each suite opens an empty store of its own. */
import type { Keyspace } from "../contract/keyspace.ts";
import type { Quorate } from "../sdk/quorate.ts";

export interface OpenVariant {
  /** Opens another connection to the backend. */
  client(service: string, sessionTtlMs?: number): Promise<Quorate>;
  /** Takes the requests that concern the whole store, if the backend refuses them to its clients. */
  readonly operator?: Keyspace | undefined;
  close(): Promise<void>;
}

export interface Variant {
  readonly name: string;
  /** The reason why this variant cannot run on this machine, if any. */
  readonly skip?: string | false | undefined;
  open(): Promise<OpenVariant>;
}
