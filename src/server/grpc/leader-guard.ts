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
import type { RpcStatus } from "./status.ts";

const ELECTIONS = 3;

interface Stream {
  end(reason: RpcStatus): void;
}

export class LeaderGuard {
  readonly #streams = new Set<Stream>();
  readonly #clock: Clock;
  readonly #waitMs: number;
  #hasLeader: boolean;
  #cancelTimer: Cancel | undefined;

  constructor(driver: Driver, clock: Clock, electionMs: number = ELECTION_MS) {
    [this.#clock, this.#waitMs] = [clock, ELECTIONS * electionMs];
    this.#hasLeader = driver.memberState().leader !== 0;
    driver.onMemberState(({ leader }) => {
      this.#hasLeader = leader !== 0;
      this.#updateTimer();
    });
  }

  /** The error for a new call, or undefined if this member knows a leader. */
  get refusal(): RpcStatus | undefined {
    return this.#hasLeader ? undefined : etcdError("noLeader");
  }

  /** Adds a stream that requires a leader. The caller must delete it when it closes. */
  add(stream: Stream): void {
    this.#streams.add(stream);
    this.#updateTimer();
  }

  delete(stream: Stream): void {
    this.#streams.delete(stream);
  }

  #updateTimer(): void {
    if (this.#hasLeader || this.#streams.size === 0) {
      this.#cancelTimer?.();
      this.#cancelTimer = undefined;
    } else
      this.#cancelTimer ??= this.#clock.after(this.#waitMs, () => this.#endStreams(), {
        idle: true,
      });
  }

  #endStreams(): void {
    this.#cancelTimer = undefined;
    for (const stream of this.#streams) stream.end(etcdError("noLeader"));
    this.#updateTimer();
  }
}
