/**
 * Logs events for the operator: leader changes, lost sessions, slow disks, failed deadlines, alarms
 * and membership changes. Of the requests, only the actions of operators are logged.
 *
 * Invariants:
 * - I1 The leader reports each lost session only once. It first waits until the session's expiry is
 *   committed.
 * - I2 Only sessions that held or waited for an object are reported, because applications routinely
 *   let their own leases expire.
 * - I3 A slow disk is reported at most once every 10 s.
 */
import { SYSTEM } from "../contract/auth.ts";
import type { KeyValue } from "../contract/requests.ts";
import type { Driver } from "../store/driver/api.ts";
import type { PeerAddress } from "../store/driver/peers.ts";
import { fieldsOf, stringIn } from "../mechanisms/kit/records/fields.ts";
import { locateKey } from "../mechanisms/list-objects.ts";
import { decodeRecord, describe } from "../mechanisms/selection/contention/layout.ts";
import { text, type Bytes } from "../base/bytes.ts";
import type { Meter } from "../base/ports/meter.ts";
import type { Cluster } from "../store/service/cluster/cluster.ts";
import type { LogAction } from "../protocol/exchange.ts";

/** A log event. `message` is human-readable, and `details` is machine-readable. */
export interface ServerEvent {
  readonly level: "info" | "warn";
  readonly event:
    | "action"
    | "leader-changed"
    | "leader-missing"
    | "session-lost"
    | "disk-slow"
    | "deadline-failed"
    | "nearly-full"
    | "alarm-raised"
    | "alarm-cleared"
    | "member-joined"
    | "member-left";
  readonly message: string;
  readonly details: Readonly<Record<string, string | number | readonly string[]>>;
}

export function actionsTo(log: ((event: ServerEvent) => void) | undefined): LogAction {
  return (message, details) => log?.({ level: "info", event: "action", message, details });
}

/** The driver methods that the log uses. */
type ObservedDriver = Pick<Driver, "members" | "memberState" | "status" | "submit">;

/**
 * The threshold for logging a disk flush as slow. A slow flush delays every write, and may cause a
 * leader election.
 */
const SLOW_FLUSH_MS = 500;
const SLOW_EVERY_MS = 10_000;
/** Time without a leader before a warning is logged. A normal election is faster. */
const LEADERLESS_MS = 5_000;
const POLL_MS = 1_000;
/** Maximum number of objects listed in one message. */
const NAMED_MAX = 5;

export class OperatorLog {
  readonly #emit: (event: ServerEvent) => void;
  #driver: ObservedDriver | undefined;
  #pollTimer: ReturnType<typeof setInterval> | undefined;
  #members: ReadonlyMap<number, PeerAddress> = new Map();
  #leader = 0;
  #leaderlessSince: number | undefined;
  #alarms: readonly string[] = [];
  #slowUntil = -Infinity;

  constructor(emit: (event: ServerEvent) => void) {
    this.#emit = emit;
  }

  /** Starts observing the server. Existing members are not reported as having joined. */
  follow(driver: ObservedDriver, cluster: Pick<Cluster, "observe">): void {
    this.#driver = driver;
    this.#members = byId(driver.members());
    const check = (): void => {
      this.#checkMembers(driver);
      this.#checkLeader(driver);
    };
    cluster.observe(check);
    check();
    this.#pollTimer = setInterval(() => {
      this.#checkAlarms(driver);
      this.#checkLeaderMissing();
    }, POLL_MS);
    this.#pollTimer.unref();
  }

  close(): void {
    clearInterval(this.#pollTimer);
  }

  /** Wraps `meter` to detect slow flushes. */
  wrapMeter(meter: Meter): Meter {
    return {
      ...meter,
      histogram: (name, help, bounds) => {
        const histogram = meter.histogram(name, help, bounds);
        if (name !== "quorate_log_flush_seconds") return histogram;
        return {
          record: (seconds) => {
            histogram.record(seconds);
            const ms = seconds * 1_000;
            if (ms >= SLOW_FLUSH_MS) this.#reportSlowFlush(Math.round(ms));
          },
        };
      },
    };
  }

  #reportSlowFlush(ms: number): void {
    const now = performance.now();
    if (now < this.#slowUntil) return;
    this.#slowUntil = now + SLOW_EVERY_MS;
    const message = `the disk is slow: one flush of the log took ${ms} ms`;
    this.#emit({ level: "warn", event: "disk-slow", message, details: { flushMs: ms } });
  }

  readonly deadlineFailed = (message: string): void => {
    this.#emit({ level: "warn", event: "deadline-failed", message, details: {} });
  };

  readonly nearlyFull = (message: string): void => {
    this.#emit({ level: "warn", event: "nearly-full", message, details: {} });
  };

  /** Called just before a lease expires. `held` lists its keys. */
  readonly expired = (held: readonly KeyValue[], ttlMs: number): void => {
    const [first] = held;
    const objects = [...new Set(held.flatMap(({ key }) => objectOf(key)))];
    const driver = this.#driver;
    if (first === undefined || objects.length === 0 || driver === undefined) return;
    const ofObjects = held.filter(({ key }) => objectOf(key).length > 0);
    const client =
      ofObjects.map(clientOf).find((each) => each !== undefined) ??
      describe({}, text((ofObjects[0] ?? first).key));
    const some = objects.slice(0, NAMED_MAX).join(", ");
    const more = objects.length > NAMED_MAX ? ` and ${objects.length - NAMED_MAX} more` : "";
    const message = `lost session of ${client}: not renewed for ${ttlMs / 1_000} s; it held or waited for ${some}${more}`;
    const event: ServerEvent = {
      level: "warn",
      event: "session-lost",
      message,
      details: { client, ttlMs, objects },
    };
    // This read completes only after all earlier commands, including the expiry, are committed.
    const read = { kind: "range", key: first.key } as const;
    setImmediate(() =>
      driver.submit(read, undefined, ({ ok }) => (ok ? this.#emit(event) : undefined), SYSTEM),
    );
  };

  #checkMembers(driver: ObservedDriver): void {
    const now = byId(driver.members());
    const before = this.#members;
    this.#members = now;
    for (const [id, member] of now) {
      if (before.has(id)) continue;
      const as = member.learner === true ? " as a learner" : "";
      this.#emitMemberEvent(
        "member-joined",
        member,
        `member ${nameOf(member)} joined the cluster${as}`,
      );
    }
    for (const [id, member] of before)
      if (!now.has(id))
        this.#emitMemberEvent("member-left", member, `member ${nameOf(member)} left the cluster`);
  }

  #emitMemberEvent(event: ServerEvent["event"], member: PeerAddress, message: string): void {
    const details = { member: nameOf(member), peerUrls: member.peerUrls };
    this.#emit({ level: "info", event, message, details });
  }

  /** Logs a leader change, unless the server is the only member. */
  #checkLeader(driver: ObservedDriver): void {
    const { leader, term } = driver.memberState();
    if (leader === 0) {
      this.#leaderlessSince ??= performance.now();
      return;
    }
    this.#leaderlessSince = undefined;
    if (leader === this.#leader) return;
    const before = this.#nameOf(this.#leader);
    this.#leader = leader;
    if (this.#members.size < 2) return;
    const name = this.#nameOf(leader);
    const message = `member ${name} is the leader now${before === "" ? "" : `, after ${before}`} (term ${term})`;
    const details = { leader: name, before, term };
    this.#emit({ level: "info", event: "leader-changed", message, details });
  }

  #checkLeaderMissing(): void {
    const since = this.#leaderlessSince;
    if (since === undefined || performance.now() - since < LEADERLESS_MS) return;
    this.#leaderlessSince = Infinity;
    const message = `there has been no leader for ${LEADERLESS_MS / 1_000} s: calls fail until one is elected. That needs a majority of the members, connected and able to write to their disks`;
    this.#emit({ level: "warn", event: "leader-missing", message, details: {} });
  }

  #checkAlarms(driver: ObservedDriver): void {
    const { alarms } = driver.status();
    const before = this.#alarms;
    this.#alarms = alarms;
    for (const alarm of alarms)
      if (!before.includes(alarm)) this.#alarm("warn", "alarm-raised", alarm);
    for (const alarm of before)
      if (!alarms.some((each) => each === alarm)) this.#alarm("info", "alarm-cleared", alarm);
  }

  #alarm(
    level: ServerEvent["level"],
    event: "alarm-raised" | "alarm-cleared",
    alarm: string,
  ): void {
    const message = `alarm ${alarm} was ${event === "alarm-raised" ? "raised" : "cleared"}`;
    this.#emit({ level, event, message, details: { alarm } });
  }

  #nameOf(id: number): string {
    const member = this.#members.get(id);
    return member === undefined ? "" : nameOf(member);
  }
}

/** Returns the process that the record of a contender, or of a member of a group or registry, names. */
function clientOf(kv: KeyValue): string | undefined {
  const contender = decodeRecord(kv);
  if (contender.service !== undefined) return describe(contender, text(kv.key));
  const fields = fieldsOf(kv.value);
  return stringIn(fields, "who") ?? stringIn(fields, "by");
}

function byId(members: readonly PeerAddress[]): ReadonlyMap<number, PeerAddress> {
  return new Map(members.map((member) => [member.id, member]));
}

/**
 * Returns a display name. Falls back to the URL or id, because a member has no name until it first
 * starts.
 */
function nameOf({ name, peerUrls, id }: PeerAddress): string {
  return name || peerUrls[0] || id.toString(16);
}

/**
 * Describes the object that a key belongs to, such as `lock orders/42`. Returns an empty list for
 * an application's own key.
 */
function objectOf(key: Bytes): readonly string[] {
  const place = locateKey(key);
  if (place === undefined) return [];
  const { kind, namespace, name } = place;
  return [`${kind} ${name}${namespace.length === 0 ? "" : ` in namespace ${namespace.join("/")}`}`];
}
