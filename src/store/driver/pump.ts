/**
 * The pump drives a replica. It feeds in requests, messages, ticks and write completions, and
 * executes the replica's outputs. The same code runs on Node and in the simulator. It has one timer
 * for ticks and one for deadlines.
 *
 * Invariants:
 * - I1 At most one write is in flight. Commands that arrive meanwhile share the next write.
 * - I2 After a failed write, all pending and new requests fail with SHUTDOWN.
 * - I3 A slice of long-running work lasts at most a few milliseconds.
 * - I4 Elapsed ticks are processed before any other input.
 * - I5 Queries, watches and backups wait while a received snapshot is being loaded.
 */
import { QuorateError, type Failure } from "../../base/errors.ts";
import { Slots } from "../../base/slots.ts";
import { NOBODY, SYSTEM, type Identity } from "../../contract/auth.ts";
import type { WatchRequest } from "../../contract/keyspace.ts";
import { HistoryDropper } from "../../contract/object-history.ts";
import type {
  CallerStamp,
  Query,
  Reply,
  Request,
  ResponseOf,
  StatusResponse,
} from "../../contract/requests.ts";
import type { Operation } from "../keyspace/auth/authority.ts";
import type { TokenView } from "../keyspace/auth/users.ts";
import type { Base } from "../keyspace/base.ts";
import { type KeyspaceTime, SLEW } from "../keyspace/keyspace-time.ts";
import { resultBytesMax, type QuotaOptions } from "../keyspace/quota.ts";
import type { HubHandle } from "../keyspace/watcher.ts";
import type { WatchSink } from "../../contract/watch-stream.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { silentMeter } from "../../base/ports/meter.ts";
import type { ByteStream, StreamHandler } from "../../base/ports/network.ts";
import { readClocks, type Now, type ReplicaInput, type ReplicaOutput } from "../replica/inputs.ts";
import type { LogRecord } from "../replica/log-record.ts";
import type { MemberCommand } from "../replica/members.ts";
import { runQuery, stoppedError } from "../replica/queries.ts";
import type { Replica } from "../replica/replica.ts";
import { SnapshotTransfer } from "./snapshot-transfer.ts";
import { Compaction } from "./compaction.ts";
import type { OpenedDirectory } from "./data-directory.ts";
import { Deadlines } from "./deadlines.ts";
import { Deliveries } from "./deliveries.ts";
import type { DriverOptions } from "./driver.ts";
import type { Driver, MemberState } from "./api.ts";
import { backupInterrupted, bug, closingError, directoryLost, diskFailed } from "./errors.ts";
import { LongQueries } from "./long-queries.ts";
import { addressesOf } from "./member-list.ts";
import type { ClusterOptions, PeerAddress } from "./peers.ts";
import { snapshotFrames } from "./snapshot-files.ts";
import { memberStateOf, statusOf } from "./status.ts";
import { Storage } from "./storage.ts";
import { Ticker } from "./ticker.ts";
import { Upgrade } from "./upgrade.ts";
import { Usage } from "./usage.ts";
import { DirectoryMaintenance } from "./directory-maintenance.ts";

/** How long a closing member waits for requests in flight. */
const CLOSE_MS = 2_000;
const SNAPSHOT_LOG_BYTES: number = 256 << 20;

export interface PumpParts {
  readonly replica: Replica;
  readonly time: KeyspaceTime;
  readonly quota: QuotaOptions;
  readonly opened: OpenedDirectory | undefined;
  readonly clusterId: bigint;
  readonly tickMs: number | undefined;
}

export class Pump implements Driver {
  readonly label: string;
  readonly #options: DriverOptions;
  readonly #replica: Replica;
  readonly #deliveries: Deliveries;
  readonly #opened: OpenedDirectory | undefined;
  readonly #storage: Storage | undefined;
  readonly #snapshotTransfer: SnapshotTransfer | undefined;
  readonly #directoryMaintenance: DirectoryMaintenance | undefined;
  readonly #cluster: ClusterOptions | undefined;
  readonly #clock: Clock;
  readonly #time: KeyspaceTime;
  readonly #upgrade: Upgrade;
  readonly #ticker: Ticker;
  readonly #deadlines: Deadlines;
  readonly #long: LongQueries;
  readonly #compaction: Compaction;
  #done = new Slots<(reply: Reply) => void>();
  readonly #stopListeners: ((failure: Failure) => void)[] = [];
  readonly #stateListeners: ((state: MemberState) => void)[] = [];
  readonly #ids: { readonly clusterId: bigint; readonly memberId: bigint };
  readonly #quota: QuotaOptions;
  readonly #usage: Usage;
  readonly #history: HistoryDropper;
  readonly #flushSeconds: { record(value: number): void };
  readonly #entries: { add(by?: number): void };
  readonly #backups = new Set<Generator<Uint8Array, undefined>>();
  readonly #waitingForLoad: (() => void)[] = [];
  /** What `status` reports about the data while a received snapshot is being loaded. */
  #beforeLoad: Partial<StatusResponse> = {};
  #pumpScheduled = false;
  #writing = false;
  #stopped: Failure | undefined;
  #closing: Promise<void> | undefined;
  /** Set once this member has stopped taking part in the cluster during shutdown. */
  #left = false;
  #onIdle: (() => void) | undefined;
  #onReady: () => void = () => {};

  constructor(options: DriverOptions, parts: PumpParts) {
    const { replica, opened } = parts;
    const { base, raft } = replica;
    this.label = options.label;
    this.#options = options;
    this.#opened = opened;
    this.#cluster = options.cluster;
    this.#clock = options.clock;
    this.#time = parts.time;
    this.#upgrade = new Upgrade(replica, {
      call: (request) => this.#callAsSystem(request),
      finish: () => this.#step({ kind: "upgraded" }),
      stop: (error) => this.#stop(QuorateError.is(error) ? error.failure : bug(this.label, error)),
    });
    this.#quota = parts.quota;
    this.#usage = new Usage(options, parts.quota);
    this.#history = new HistoryDropper(
      { call: (request) => this.#callAsSystem(request) },
      this.#clock,
    );
    this.#replica = replica;
    this.#deliveries = new Deliveries(base, this.#clock);
    this.#ids = { clusterId: parts.clusterId, memberId: BigInt(raft.id) };
    const meter = options.meter ?? silentMeter;
    this.#flushSeconds = meter.histogram(
      "quorate_log_flush_seconds",
      "Time of one log write.",
      [0.25, 0.5, 1, 2, 4, 8, 16, 32, 64, 256, 1_024].map((ms) => ms / 1_000),
    );
    this.#entries = meter.counter("quorate_log_entries_total", "Entries written to the log.");
    this.#ticker = new Ticker(this.#clock, parts.tickMs, () => this.#tick());
    this.#deadlines = new Deadlines(options, replica, () => this.#step({ kind: "fire" }));
    const broken = (error: unknown): void => this.#stop(bug(this.label, error));
    this.#long = new LongQueries(this.#clock, (id, reply) => this.#reply(id, reply), broken);
    this.#compaction = new Compaction(base, this.#clock, () => this.#onIdle?.(), broken);
    const { disk } = options;
    if (disk === undefined || opened === undefined) return;
    const storage = new Storage(disk, this.#clock, opened);
    this.#storage = storage;
    const failed = (error: unknown): void => this.#stop(diskFailed(this.label, error));
    opened.lock.onLost(() => this.#stop(directoryLost(this.label)));
    this.#directoryMaintenance = new DirectoryMaintenance(disk, opened, failed);
    this.#snapshotTransfer = new SnapshotTransfer({
      disk,
      storage,
      base: () => this.#replica.base,
      step: (input) => {
        if (input.kind === "chunkWritten" && input.base !== undefined) {
          const { keys, bytes, leases, alarms } = this.status();
          this.#beforeLoad = { keys, bytes, leases, alarms };
        }
        this.#step(input);
      },
      failed,
      warn: options.onSnapshotDamaged,
      chunkBytes: options.cluster?.chunkBytes,
    });
  }

  /**
   * Starts the replica and resolves when it accepts requests. A replica that is the only voter
   * becomes leader before the promise resolves.
   */
  start(isAlone: boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#onReady = resolve;
      this.onStopped((reason) => reject(new QuorateError(reason)));
      this.#join();
      if (isAlone) this.#step({ kind: "start" });
      this.#ticker.start();
      if (!isAlone) resolve();
    });
  }

  /** Connects to the other members. */
  #join(): void {
    const cluster = this.#cluster;
    if (cluster === undefined) return;
    const { id, name, clientUrls, peers } = cluster;
    peers.attach({
      received: (message) => this.#step({ kind: "message", message }),
      lost: (member) => this.#step({ kind: "connectionLost", member }),
      identified: (member, shown) => this.#step({ kind: "shown", member, shown }),
    });
    const identity = this.#opened?.identity.directoryId ?? "";
    const own = (cluster.initial ?? cluster.known)?.find((each) => each.id === id);
    const shown = { identity, name, clientUrls, peerUrls: own?.peerUrls };
    this.#step({ kind: "shown", member: id, shown });
    this.#updatePeers();
  }

  #updatePeers(): void {
    const members = this.members();
    if (members.length === 0) this.#cluster?.peers.setSeedPeers(this.#cluster.known ?? []);
    else this.#cluster?.peers.members(members, this.#replica.base.members.metadata);
  }

  /** Resolves `start` once the leader serves. If the keys need an upgrade, begins that instead. */
  #checkReady(): void {
    if (this.#replica.base.members.needsUpgrade) this.#upgrade.resume();
    else if (this.#replica.leading) this.#onReady();
  }

  #checkRepairDone(): void {
    if (this.#replica.raft.isRepairing || this.#directoryMaintenance?.finishRepair() !== true)
      return;
    for (const listener of this.#stateListeners) listener(this.memberState());
  }

  get users(): TokenView {
    return this.#replica.base.users;
  }

  authorize(operation: Operation, identity: Identity = NOBODY): Failure | undefined {
    return this.#replica.base.authority.authorize(identity, operation);
  }

  submit(
    request: Request,
    caller: CallerStamp | undefined,
    done: (reply: Reply) => void,
    identity: Identity = NOBODY,
  ): void {
    const refused = this.#refusal();
    if (refused !== undefined) return done({ ok: false, failure: refused });
    const physical = request.kind === "compact" && request.physical === true;
    const id = this.#done.add(
      physical ? this.#compaction.afterRemoval(request.revision, done) : done,
    );
    this.#step({ kind: "request", id, request, caller, identity });
  }

  #callAsSystem<R extends Request>(request: R): Promise<ResponseOf[R["kind"]]> {
    return new Promise((resolve, reject) => {
      const done = (reply: Reply): void =>
        reply.ok
          ? resolve(reply.response as ResponseOf[R["kind"]])
          : reject(new QuorateError(reply.failure));
      this.submit(request, undefined, done, SYSTEM);
    });
  }

  submitMemberCommand(
    command: MemberCommand,
    done: (reply: Reply) => void,
    identity: Identity = NOBODY,
  ): void {
    const refused = this.#refusal() ?? this.authorize({ kind: "maintain" }, identity);
    if (refused !== undefined) return done({ ok: false, failure: refused });
    this.#step({ kind: "order", id: this.#done.add(done), order: command });
  }

  /** Returns an error if the driver is stopped or closing. */
  #refusal(): Failure | undefined {
    if (this.#stopped !== undefined) return stoppedError(this.#stopped);
    return this.#closing === undefined ? undefined : closingError(this.label);
  }

  watch(request: WatchRequest, sink: WatchSink, identity: Identity = NOBODY): HubHandle {
    return this.#deliveries.open(request, identity, sink);
  }

  status(): StatusResponse {
    const { monotonicMs, wallMs } = this.#now();
    const nowMs = this.#time.advance(monotonicMs, wallMs);
    const of = { ids: this.#ids, quota: this.#quota, watchers: this.#deliveries.count };
    const status = statusOf(this.#replica, of, nowMs);
    return this.#replica.base.isLoaded ? status : { ...status, ...this.#beforeLoad };
  }

  members(): readonly PeerAddress[] {
    return addressesOf(this.#replica.base.members);
  }

  memberState(): MemberState {
    return memberStateOf(this.#replica, this.#opened?.identity.directoryId ?? "");
  }

  onMemberState(listener: (state: MemberState) => void): void {
    this.#stateListeners.push(listener);
  }

  onStopped(listener: (failure: Failure) => void): void {
    this.#stopListeners.push(listener);
  }

  async announce(url: string): Promise<void> {
    await this.#opened?.lock.announce(url);
  }

  accept(attach: (stream: ByteStream) => StreamHandler): void {
    this.#opened?.lock.accept(attach);
  }

  async snapshot(each: (frame: Uint8Array) => Promise<void>): Promise<void> {
    if (!this.#replica.base.isLoaded && this.#refusal() === undefined)
      await new Promise<void>((resolve) => this.#waitingForLoad.push(resolve));
    const { base } = this.#replica;
    if (!base.isLoaded) throw new QuorateError(backupInterrupted(this.label));
    const frames = snapshotFrames(base);
    this.#backups.add(frames);
    try {
      for (const frame of frames) await each(frame);
    } finally {
      this.#backups.delete(frames);
    }
    if (base !== this.#replica.base) throw new QuorateError(backupInterrupted(this.label));
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#deadlines.stop();
    if (this.#cluster === undefined) {
      this.#ticker.stop();
      await this.#idle();
    } else await this.#leave(this.#cluster);
    const before = this.#stopped;
    this.#deliveries.endAll(closingError(this.label));
    const storage = this.#storage;
    if (storage === undefined) return;
    try {
      await this.#snapshotTransfer?.close();
      await this.#directoryMaintenance?.close();
      if (before === undefined && this.#replica.base.isLoaded) {
        if (storage.isSnapshotting) await storage.snapshot(this.#replica.base);
        await storage.snapshot(this.#replica.base);
      }
      await storage.close();
    } catch (error) {
      this.#stop(diskFailed(this.label, error));
      // Close the files anyway, because the process keeps running.
      await storage.close().catch(() => {});
    } finally {
      await storage.release();
    }
    // Throw only for an error during this close. An earlier error was already reported.
    if (this.#stopped !== before) throw new QuorateError(this.#stopped as Failure);
  }

  /**
   * Transfers leadership, waits up to `CLOSE_MS` for requests in flight, and disconnects from the
   * peers.
   */
  async #leave(cluster: ClusterOptions): Promise<void> {
    let cancel = (): void => {};
    const timeout = new Promise<void>((resolve) => {
      cancel = this.#clock.after(CLOSE_MS, resolve);
    });
    const to = this.#replica.successor;
    if (to !== undefined && this.#stopped === undefined) {
      const id = this.#done.add(() => {});
      this.#step({ kind: "order", id, order: { kind: "transfer", to } });
    }
    await Promise.race([this.#idle(), timeout]);
    cancel();
    this.#ticker.stop();
    this.#left = true;
    this.#failPending(closingError(this.label));
    await cluster.peers.close();
    await this.#until(() => !this.#writing);
  }

  /** Resolves when no request or write is pending. */
  #idle(): Promise<void> {
    return this.#until(
      () =>
        this.#stopped !== undefined ||
        (this.#done.size + this.#compaction.waiting === 0 && !this.#writing && !this.#replica.open),
    );
  }

  /** Resolves when `condition` is true. It is checked after each reply and each completed write. */
  #until(condition: () => boolean): Promise<void> {
    if (condition()) return Promise.resolve();
    return new Promise((resolve) => {
      this.#onIdle = (): void => {
        if (condition()) resolve();
      };
    });
  }

  #step(input: ReplicaInput): void {
    if (this.#stopped !== undefined || this.#left) return;
    const now = this.#now();
    const count = this.#ticker.due(now.monotonicMs);
    if (count > 0) this.#run({ kind: "tick", count }, now);
    if (this.#stopped !== undefined || this.#left) return;
    // Read the clock again, because the time passed to the replica must never decrease. During the
    // ticks, a callback may already have passed a time later than `now`.
    this.#run(input, count > 0 ? this.#now() : now);
    while (this.#replica.hasUnapplied && this.#stopped === undefined)
      this.#run({ kind: "apply" }, this.#now());
    if (this.#replica.open) this.#schedulePump();
  }

  #now(): Now {
    return readClocks(this.#clock);
  }

  #run(input: ReplicaInput, now: Now): void {
    let outputs: readonly ReplicaOutput[];
    try {
      outputs = this.#replica.step(input, now);
    } catch (error) {
      // An invariant is broken. The in-memory state cannot be trusted, so nothing more may be
      // acknowledged.
      this.#stop(bug(this.label, error));
      return;
    }
    for (const output of outputs) this.#execute(output);
  }

  #execute(output: ReplicaOutput): void {
    switch (output.kind) {
      case "write":
        return this.#write(output.ticket, output.record);
      case "send":
        return this.#cluster?.peers.send(output.messages);
      case "reply":
        return this.#reply(output.id, output.reply);
      case "query":
        return this.#query(output.id, output.request, output.identity);
      case "hint":
        return this.#deliveries.hint(output.changes);
      case "applied":
        return this.#applied();
      case "replaced":
        return this.#replaced(output.base);
      case "ready":
        return this.#checkReady();
      case "standing":
        for (const listener of this.#stateListeners) listener(this.memberState());
        return;
      case "expired":
        return this.#options.onExpired?.(output.held, output.ttlMs);
      case "deadlineFailed":
        return this.#deadlines.failed(output.warning);
      case "deadlineSlow":
        return this.#deadlines.log(output.warning);
      case "members":
        this.#checkReady();
        return this.#updatePeers();
      case "chunkRead":
        return this.#snapshotTransfer?.read(output);
      case "chunkWrite":
        return this.#snapshotTransfer?.write(output);
    }
  }

  #replaced(base: Base): void {
    this.#compaction.replaceBase(base);
    this.#deliveries.replaceBase(base);
    // A slow client could keep the old state in memory for any length of time.
    for (const frames of this.#backups) frames.return(undefined);
    for (const resume of this.#waitingForLoad.splice(0)) resume();
  }

  #reply(id: number, reply: Reply): void {
    this.#done.take(id)?.(reply);
    this.#onIdle?.();
  }

  #query(id: number, query: Query, identity: Identity): void {
    const { base } = this.#replica;
    const refused = base.authority.authorize(identity, query);
    if (refused !== undefined) return this.#reply(id, { ok: false, failure: refused });
    if (!base.isLoaded)
      return void this.#waitingForLoad.push(() => this.#query(id, query, identity));
    if (query.kind === "status") return this.#reply(id, { ok: true, response: this.status() });
    const found = runQuery(base, query, this.#clock.monotonicMs(), resultBytesMax(this.#quota));
    if ("failure" in found) return this.#reply(id, { ok: false, failure: found.failure });
    if ("response" in found) return this.#reply(id, { ok: true, response: found.response });
    this.#long.add(id, found.work);
  }

  #schedulePump(): void {
    if (this.#pumpScheduled || this.#writing) return;
    this.#pumpScheduled = true;
    this.#clock.soon(() => {
      this.#pumpScheduled = false;
      if (!this.#writing) this.#step({ kind: "seal" });
    });
  }

  #write(ticket: number, record: LogRecord): void {
    this.#writing = true;
    this.#entries.add(record.entries.length);
    if (this.#storage === undefined) {
      this.#clock.soon(() => this.#written(ticket));
      return;
    }
    const started = this.#clock.monotonicMs();
    this.#storage.write(record).then(
      () => {
        this.#flushSeconds.record((this.#clock.monotonicMs() - started) / 1_000);
        this.#written(ticket);
      },
      (error: unknown) => this.#stop(diskFailed(this.label, error)),
    );
  }

  #written(ticket: number): void {
    this.#writing = false;
    // The replica starts the next disk write before it builds the replies, because building them
    // can take as long as a flush.
    this.#step({ kind: "written", ticket });
    this.#checkRepairDone();
    this.#onIdle?.();
  }

  #applied(): void {
    this.#ticker.resume();
    this.#deliveries.schedule();
    this.#compaction.applied();
    this.#deadlines.schedule();
    const storage = this.#storage;
    if (storage === undefined || storage.isSnapshotting || this.#closing !== undefined) return;
    const { snapshotLogBytes = SNAPSHOT_LOG_BYTES, snapshotLogShare = 0 } = this.#options;
    if (!storage.needsSnapshot(snapshotLogBytes, snapshotLogShare)) return;
    if (!this.#replica.isSendingSnapshot) storage.pinned = undefined;
    storage
      .snapshot(this.#replica.base)
      .catch((error: unknown) => this.#stop(diskFailed(this.label, error)));
  }

  #tick(): void {
    if (this.#stopped !== undefined) return;
    const nowMs = this.#clock.monotonicMs();
    this.#deliveries.tick(nowMs);
    if (!this.#ticker.isMaintenanceDue(nowMs)) return this.#step({ kind: "tick", count: 0 });
    this.#step({ kind: "maintain" });
    this.#upgrade.resume();
    this.#restIfIdle(nowMs);
    this.#deadlines.schedule();
    this.#deadlines.measure();
    if (!this.#replica.base.isLoaded) return;
    this.#usage.measure(this.#replica.base);
    this.#history.onRoom(this.#replica.checkScarcity());
  }

  /** Skips maintenance until a lease or a deadline may end, or until the next commit. */
  #restIfIdle(nowMs: number): void {
    const { idleMsMax } = this.#options;
    if (idleMsMax === undefined || this.#cluster !== undefined || this.#stopped !== undefined)
      return;
    const leaseInMs = this.#replica.base.leases.nextExpiryMs - nowMs;
    const restMs = Math.max(idleMsMax, this.#clock.rest?.(() => this.#ticker.resume()) ?? 0);
    // Keyspace time can run faster than the monotonic clock.
    this.#ticker.rest(Math.min(restMs, leaseInMs, this.#replica.dueInMs() / (1 + SLEW)));
  }

  #stop(reason: Failure): void {
    if (this.#stopped !== undefined) return;
    this.#stopped = reason;
    this.#writing = false;
    this.#ticker.stop();
    this.#deadlines.stop();
    this.#failPending(stoppedError(reason));
    this.#deliveries.endAll(stoppedError(reason));
    for (const listener of this.#stopListeners) listener(reason);
    this.#onIdle?.();
  }

  /** Fails all pending requests. */
  #failPending(reason: Failure): void {
    const pending = this.#done.all();
    this.#done = new Slots();
    // Pending writes may have reached the disk, so the outcome is indefinite.
    const indefinite: Failure = { ...reason, outcome: "indefinite" };
    for (const done of pending) done({ ok: false, failure: indefinite });
    this.#compaction.stop(indefinite);
    for (const resume of this.#waitingForLoad.splice(0)) resume();
  }
}
