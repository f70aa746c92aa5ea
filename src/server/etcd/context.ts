/**
 * The state that all services of the etcd API share: the driver, response headers, server settings
 * and the authenticator.
 */
import { QuorateError } from "../../base/errors.ts";
import type { Watch, WatchRequest } from "../../contract/keyspace.ts";
import type { Request, ResponseOf } from "../../contract/requests.ts";
import type { Driver } from "../../store/driver/api.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import type { Operation } from "../../store/keyspace/auth/authority.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Sha256 } from "../../base/ports/digest.ts";
import type { Header } from "../../wire/etcd/messages.ts";
import type { Authenticator } from "../../store/service/auth/authenticator.ts";
import type { Cluster } from "../../store/service/cluster/cluster.ts";

/** Settings of the etcd API. */
export interface EtcdSettings {
  /** The etcd version to report. Clients use it to enable features. */
  readonly version: string;
  /** Interval between progress notifications for idle watches, in ms. */
  readonly watchProgressMs: number;
}

export interface EtcdParts {
  /** Runs requests with the caller's identity. */
  readonly driver: Driver;
  readonly clock: Clock;
  readonly settings: EtcdSettings;
  readonly sha256: Sha256;
  readonly authenticator: Authenticator;
  readonly cluster: Cluster;
}

export class EtcdContext implements EtcdParts {
  readonly driver: Driver;
  readonly clock: Clock;
  readonly settings: EtcdSettings;
  readonly sha256: Sha256;
  readonly authenticator: Authenticator;
  readonly cluster: Cluster;
  #ids: Omit<Header, "revision"> | undefined;
  /** The most recent header, cached because one event may go to many watches. */
  #header: Header | undefined;
  #headerIds: Omit<Header, "revision"> | undefined;

  constructor({ driver, clock, settings, sha256, authenticator, cluster }: EtcdParts) {
    this.sha256 = sha256;
    this.driver = driver;
    this.clock = clock;
    this.settings = settings;
    this.authenticator = authenticator;
    this.cluster = cluster;
  }

  /**
   * Throws unless the caller may perform `operation`. Needed for operations that bypass `submit`.
   */
  authorize(operation: Operation): void {
    const refused = this.driver.authorize(operation);
    if (refused !== undefined) throw new QuorateError(refused);
  }

  /** Submits a request to the replica. Rejects with `QuorateError` if the request fails. */
  submit<R extends Request>(request: R): Promise<ResponseOf[R["kind"]]> {
    return new Promise((resolve, reject) => {
      this.driver.submit(request, undefined, (reply) => {
        if (reply.ok) resolve(reply.response as ResponseOf[R["kind"]]);
        else reject(new QuorateError(reply.failure));
      });
    });
  }

  /** Opens a watch, which ends without an error when `signal` aborts. */
  watch(request: WatchRequest, signal: AbortSignal): Watch {
    return watchStream((sink) => this.driver.watch(request, sink), signal);
  }

  header(revision: number): Header {
    const ids = this.ids();
    if (this.#header?.revision !== revision || this.#headerIds !== ids) {
      this.#header = { ...ids, revision };
      this.#headerIds = ids;
    }
    return this.#header;
  }

  /**
   * Returns the cluster id, member id and term. Cached for one event-loop turn, because every
   * response needs them.
   */
  ids(): Omit<Header, "revision"> {
    if (this.#ids !== undefined) return this.#ids;
    const { clusterId, memberId, term } = this.driver.status();
    this.#ids = { clusterId, memberId, raftTerm: term };
    this.clock.soon(() => (this.#ids = undefined));
    return this.#ids;
  }
}
