/** A backend object, which `connect` accepts in place of a URL. Creating one does no I/O. */
import type { ForeignKeyspace } from "../backends/foreign.ts";
import type { Guarantee } from "../contract/guarantee.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import type { Join } from "../contract/sql.ts";
import type { ConnectOptions } from "./connect.ts";

export interface Backend {
  /** The backend's URL, for use in messages. */
  readonly label: string;
  /** Tells apart backends whose labels hide the difference. Default: `label`. */
  readonly id?: string | undefined;
  /** The level that the backend's URL accepts. The option `accept` of `connect` overrides it. */
  readonly accept?: Guarantee["consistency"] | undefined;
  /**
   * True if the backend does not run Quorate's code, as with etcd and PostgreSQL. Clients then run
   * procedures and process expired deadlines themselves.
   */
  readonly foreign: boolean;
  /**
   * Connects to the backend. `logger` receives errors from background work, and `identity` names
   * this client to others. Rejects with UNAVAILABLE, BACKEND_MISSING or CONFIG.
   * @internal
   */
  open(
    signal?: AbortSignal | undefined,
    logger?: CommitmentLayer["logger"],
    identity?: CommitmentLayer["identity"],
  ): Promise<ForeignKeyspace>;
  /**
   * Set if the backend has SQL. Returns the `join` for the time in which `lazy` is still opening.
   * Transactions may hold the connections that it needs for that.
   * @internal
   */
  readonly joinEarly?: JoinEarly | undefined;
  /**
   * True if only the open backend knows whether it has SQL.
   * @internal
   */
  readonly mayHaveSql?: boolean;
  /**
   * Set for Redis. Returns the same backend with these options of `connect`.
   * @internal
   */
  readonly withLogin?: (login: Pick<ConnectOptions, "tls" | "credentials">) => Backend;
}

export type JoinEarly = (lazy: Pick<Keyspace, "label" | "call" | "run">) => Join;
