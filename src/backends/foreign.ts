/**
 * A backend that does not run Quorate's code, such as PostgreSQL or etcd. Its clients do the
 * background work instead: they expire leases, fire deadlines and poll for changes.
 */
import type { Keyspace } from "../contract/keyspace.ts";

/** What `connect` needs to pause that work while a connection is idle. Primitives never see it. */
export interface ForeignKeyspace extends Keyspace {
  /**
   * Stops or restarts the backend's own polling. After a restart, it resolves when overdue work is
   * done. Never rejects.
   */
  setPolling?(isOn: boolean): Promise<void>;
  /** Reports whether `procedure` depends on no deadline or lease, so that it need not wait for overdue work. */
  runsApart?(procedure: { readonly name: string }): boolean;
}
