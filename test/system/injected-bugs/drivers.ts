/** Injected bugs in reads, watches and leases, mostly implemented as `Driver` wrappers. */
import type { WatchBatch, WatchRequest } from "../../../src/contract/keyspace.ts";
import { wrapDriver } from "../../../src/store/driver/wrap.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import type { Base } from "../../../src/store/keyspace/base.ts";
import type { Lease } from "../../../src/store/keyspace/leases.ts";
import type { WatchSink } from "../../../src/contract/watch-stream.ts";
import type { ReplicaParts } from "../../../src/store/replica/inputs.ts";

/** Makes a follower serve linearizable reads from its local state. */
export function readsAnywhere(driver: Driver): Driver {
  return wrapDriver(driver, {
    submit: (request, caller, done, identity) => {
      const rewritten =
        request.kind === "range" && driver.memberState().role !== "leader"
          ? ({ ...request, consistency: "serializable" } as const)
          : request;
      driver.submit(rewritten, caller, done, identity);
    },
  });
}

type Sinks = (sink: WatchSink, request: WatchRequest) => WatchSink;

function wrapWatch(
  driver: Driver,
  sinks: Sinks,
  mapRequest: (request: WatchRequest) => WatchRequest = (request) => request,
): Driver {
  return wrapDriver(driver, {
    watch: (request, sink, identity) =>
      driver.watch(mapRequest(request), sinks(sink, request), identity),
  });
}

const unchanged: Sinks = (sink) => sink;

/** Makes a watch silently skip compacted revisions. */
export function skipsCompacted(driver: Driver): Driver {
  return wrapWatch(driver, unchanged, (request) => {
    const { startRevision = 0 } = request;
    const { compactRevision } = driver.status();
    if (startRevision === 0 || startRevision > compactRevision) return request;
    return { ...request, startRevision: compactRevision + 1 };
  });
}

/** Makes a watch for a future revision start at the current revision. */
export function watchesFutureNow(driver: Driver): Driver {
  return wrapWatch(driver, unchanged, (request) => {
    const { startRevision = 0 } = request;
    const { revision } = driver.status();
    return startRevision > revision ? { ...request, startRevision: revision } : request;
  });
}

/** Makes a watch start one revision early. */
export function startsEarly(driver: Driver): Driver {
  return wrapWatch(driver, unchanged, (request) => {
    const { startRevision = 0 } = request;
    return startRevision > 1 ? { ...request, startRevision: startRevision - 1 } : request;
  });
}

/** Makes a watch repeat its events after the member installs a snapshot. */
export function repeatsAfterSnapshot(driver: Driver): Driver {
  return wrapWatch(driver, (sink) => {
    // `driver.users` becomes a new object when a snapshot is installed.
    let state = driver.users;
    const delivered: WatchBatch[] = [];
    return {
      started: (revision) => sink.started(revision),
      batch: (batch) => {
        if (driver.users !== state) for (const each of delivered) sink.batch(each);
        state = driver.users;
        if (batch.events.length > 0) delivered.push(batch);
        return sink.batch(batch);
      },
      ended: (failure) => sink.ended(failure),
    };
  });
}

/** Drops events while the client applies backpressure. */
export function losesWhenSlow(driver: Driver): Driver {
  return wrapWatch(driver, (sink) => {
    let isSlow = false;
    return {
      started: (revision) => sink.started(revision),
      batch: (batch) => {
        const isLost = isSlow && batch.events.length > 0;
        isSlow = !isLost && !sink.batch(batch);
        return true;
      },
      ended: (failure) => sink.ended(failure),
    };
  });
}

type BatchMapper = (batch: WatchBatch) => readonly WatchBatch[];

function mapBatches(driver: Driver, map: BatchMapper): Driver {
  return wrapWatch(driver, (sink) => ({
    started: (revision) => sink.started(revision),
    batch: (batch) =>
      map(batch)
        .map((each) => sink.batch(each))
        .every(Boolean),
    ended: (failure) => sink.ended(failure),
  }));
}

/** Sends a progress notification before the events that it covers. */
export function sendsProgressFirst(driver: Driver): Driver {
  return mapBatches(driver, (batch) =>
    batch.events.length === 0 ? [batch] : [{ ...batch, events: [], partial: false }, batch],
  );
}

/** Splits the events of one transaction into two batches. */
export function splitsTransactions(driver: Driver): Driver {
  return mapBatches(driver, (batch) => {
    const at = batch.events.findIndex(
      ({ kv }, index) => kv.modRevision === batch.events[index + 1]?.kv.modRevision,
    );
    if (at < 0) return [batch];
    const [first, rest] = [batch.events.slice(0, at + 1), batch.events.slice(at + 1)];
    const revision = first.at(-1)?.kv.modRevision ?? batch.revision;
    return [
      { revision, events: first, partial: false },
      { ...batch, events: rest },
    ];
  });
}

/** Lets a put attach a key to a revoked lease. */
export function findsDeadLeases(parts: ReplicaParts): ReplicaParts {
  retainLeases(parts.base);
  return parts;
}

function retainLeases({ leases }: Base): void {
  const known = new Map<bigint, Lease>();
  const find = leases.get.bind(leases);
  leases.get = (id): Lease | undefined => {
    const found = find(id);
    if (found !== undefined) known.set(id, found);
    return found ?? known.get(id);
  };
}
