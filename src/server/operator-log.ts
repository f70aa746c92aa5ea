/**
 * What a server tells its operator: one event for each leader change, lost session, slow disk, alarm, and member that
 * joined or left. Never one for a request.
 *
 * Invariants: I1 a lost session is reported once, by the leader, after its end was committed. I2 only sessions that held or
 * waited for something are reported: programs let leases of their own expire all the time. I3 a slow disk gives one event
 * in 10 s at most.
 */
import { SYSTEM } from "../contract/auth.ts";
import type { KeyValue } from "../contract/requests.ts";
import type { Driver } from "../store/driver/api.ts";
import type { PeerAddress } from "../store/driver/peers.ts";
import { placeOf } from "../mechanisms/explain-all.ts";
import { decodeRecord, describe } from "../mechanisms/selection/contention/layout.ts";
import type { Bytes } from "../base/bytes.ts";
import { text } from "../base/bytes.ts";
import type { Meter } from "../base/ports/meter.ts";
import type { Cluster } from "../store/service/cluster/cluster.ts";

/** One event. `message` says it to people, `details` to programs. */
export interface ServerEvent {
  readonly level: "info" | "warn";
  readonly event:
    | "leader-changed"
    | "leader-missing"
    | "session-lost"
    | "disk-slow"
    | "alarm-raised"
    | "alarm-cleared"
    | "member-joined"
    | "member-left";
  readonly message: string;
  readonly details: Readonly<Record<string, string | number | readonly string[]>>;
}

/** What is read of a server's driver. */
type Followed = Pick<Driver, "members" | "standing" | "status" | "submit">;

/** A flush that takes longer delays every write, and in a cluster may cost the leader its place. */
const SLOW_FLUSH_MS = 500;
const SLOW_EVERY_MS = 10_000;
/** An election takes less. */
const LEADERLESS_MS = 5_000;
const LOOK_MS = 1_000;
/** Objects that are named in one message. */
const NAMED_MAX = 5;

export class OperatorLog {
  readonly #tell: (event: ServerEvent) => void;
  #driver: Followed | undefined;
  #looking: ReturnType<typeof setInterval> | undefined;
  #members: ReadonlyMap<number, PeerAddress> = new Map();
  #leader = 0;
  #leaderlessSince: number | undefined;
  #alarms: readonly string[] = [];
  #slowUntil = -Infinity;

  constructor(tell: (event: ServerEvent) => void) {
    this.#tell = tell;
  }

  /** Begins with the members as they are. */
  follow(driver: Followed, cluster: Pick<Cluster, "observe">): void {
    this.#driver = driver;
    this.#members = byId(driver.members());
    const look = (): void => {
      this.#lookAtMembers(driver);
      this.#lookAtLeader(driver);
    };
    cluster.observe(look);
    look();
    this.#looking = setInterval(() => {
      this.#lookAtAlarms(driver);
      this.#lookForLeader();
    }, LOOK_MS);
    this.#looking.unref();
  }

  close(): void {
    clearInterval(this.#looking);
  }

  /** `meter`, with an eye on the time that flushes take. */
  watching(meter: Meter): Meter {
    return {
      ...meter,
      histogram: (name, help, bounds) => {
        const histogram = meter.histogram(name, help, bounds);
        if (name !== "quorate_log_flush_ms") return histogram;
        return {
          record: (ms) => {
            histogram.record(ms);
            if (ms >= SLOW_FLUSH_MS) this.#slow(Math.round(ms));
          },
        };
      },
    };
  }

  #slow(ms: number): void {
    const now = performance.now();
    if (now < this.#slowUntil) return;
    this.#slowUntil = now + SLOW_EVERY_MS;
    const message = `the disk is slow: one flush of the log took ${ms} ms`;
    this.#tell({ level: "warn", event: "disk-slow", message, details: { flushMs: ms } });
  }

  /** A lease is about to end because nobody renewed it; `held` are its keys. */
  readonly expired = (held: readonly KeyValue[], ttlMs: number): void => {
    const [first] = held;
    const objects = [...new Set(held.flatMap(({ key }) => objectOf(key)))];
    const driver = this.#driver;
    if (first === undefined || objects.length === 0 || driver === undefined) return;
    const of = held.find(({ key }) => objectOf(key).length > 0) ?? first;
    const client = describe(decodeRecord(of), text(of.key));
    const some = objects.slice(0, NAMED_MAX).join(", ");
    const more = objects.length > NAMED_MAX ? ` and ${objects.length - NAMED_MAX} more` : "";
    const message = `lost session of ${client}: not renewed for ${ttlMs / 1_000} s; it held or waited for ${some}${more}`;
    const event: ServerEvent = {
      level: "warn",
      event: "session-lost",
      message,
      details: { client, ttlMs, objects },
    };
    // This read is answered when everything evaluated before it is committed.
    const read = { kind: "range", key: first.key } as const;
    setImmediate(() =>
      driver.submit(read, undefined, ({ ok }) => (ok ? this.#tell(event) : undefined), SYSTEM),
    );
  };

  #lookAtMembers(driver: Followed): void {
    const now = byId(driver.members());
    const before = this.#members;
    this.#members = now;
    for (const [id, member] of now) {
      if (before.has(id)) continue;
      const as = member.learner === true ? " as a learner" : "";
      this.#tellOf("member-joined", member, `member ${nameOf(member)} joined the cluster${as}`);
    }
    for (const [id, member] of before)
      if (!now.has(id))
        this.#tellOf("member-left", member, `member ${nameOf(member)} left the cluster`);
  }

  #tellOf(event: ServerEvent["event"], member: PeerAddress, message: string): void {
    const details = { member: nameOf(member), peerUrls: member.peerUrls };
    this.#tell({ level: "info", event, message, details });
  }

  /** A server that is alone always leads. */
  #lookAtLeader(driver: Followed): void {
    const { leader, term } = driver.standing();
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
    this.#tell({ level: "info", event: "leader-changed", message, details });
  }

  #lookForLeader(): void {
    const since = this.#leaderlessSince;
    if (since === undefined || performance.now() - since < LEADERLESS_MS) return;
    this.#leaderlessSince = Infinity;
    const message = `there has been no leader for ${LEADERLESS_MS / 1_000} s: writes fail until a majority of the members is connected`;
    this.#tell({ level: "warn", event: "leader-missing", message, details: {} });
  }

  #lookAtAlarms(driver: Followed): void {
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
    this.#tell({ level, event, message, details: { alarm } });
  }

  #nameOf(id: number): string {
    const member = this.#members.get(id);
    return member === undefined ? "" : nameOf(member);
  }
}

function byId(members: readonly PeerAddress[]): ReadonlyMap<number, PeerAddress> {
  return new Map(members.map((member) => [member.id, member]));
}

/** A member that was added and never started has no name. */
function nameOf({ name, peerUrls, id }: PeerAddress): string {
  return name || peerUrls[0] || id.toString(16);
}

/** The object that a key holds or waits for, as `lock orders/42`; none if the key is any other program's. */
function objectOf(key: Bytes): readonly string[] {
  const place = placeOf("" as Bytes, key);
  if (place === undefined) return [];
  const { primitive, namespace, name } = place;
  return [`${primitive} ${name}${namespace === "" ? "" : ` in namespace ${namespace}`}`];
}
