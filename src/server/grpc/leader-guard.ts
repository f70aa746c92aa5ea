/**
 * Serves calls with etcd's metadata `hasleader: true`. With it, a client learns that its member is
 * partitioned, and can move to another one. Also ends the watches of the HTTP backend.
 *
 * Invariants:
 * - I1 A new call fails while this member knows no leader.
 * - I2 Open streams end after three election timeouts without a leader, so they survive a normal
 *   election.
 * - I3 That repeats until there is a leader, because an HTTP watch can start without one.
 */
import type { Cancel, Clock } from "../../base/ports/clock.ts";
import type { Driver } from "../../store/driver/api.ts";
import { ELECTION_MS } from "../../store/driver/driver.ts";
import { etcdError } from "./etcd-statuses.ts";
import type { Outgoing } from "./method.ts";
import type { Route } from "./route.ts";

const ELECTIONS = 3;

export class LeaderGuard {
  /** The open streams that require a leader. Their connections add and remove them. */
  readonly streams: Set<Pick<Outgoing<object>, "end">> = new Set();
  #hasLeader: boolean;
  #cancelTimer: Cancel = () => {};

  constructor(driver: Driver, clock: Clock, electionMs: number = ELECTION_MS) {
    const endStreams = (): void => {
      for (const stream of this.streams) stream.end(etcdError("noLeader"));
      startTimer();
    };
    const startTimer = (): void => {
      this.#cancelTimer = clock.after(ELECTIONS * electionMs, endStreams, { idle: true });
    };
    this.#hasLeader = driver.memberState().leader !== 0;
    if (!this.#hasLeader) startTimer();
    driver.onMemberState(({ leader }) => {
      const hadLeader = this.#hasLeader;
      this.#hasLeader = leader !== 0;
      if (this.#hasLeader) this.#cancelTimer();
      else if (hadLeader) startTimer();
    });
  }

  /** Returns `route`, or a route that rejects the call if this member knows no leader. */
  check(route: Route): Route {
    return this.#hasLeader ? route : { ...route, method: etcdError("noLeader") };
  }
}
