/** `quorate status` prints the status of a store, and says if a move has closed it. */
import { utf8 } from "../../base/bytes.ts";
import { type Failure, QuorateError } from "../../base/errors.ts";
import { redactUrl } from "../../sdk/address.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import type { RangeRequest, StatusResponse } from "../../contract/requests.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { hex, table } from "../output.ts";
import { callOptions, type Context, withKeyspace } from "../context.ts";

export async function run(context: Context): Promise<ExitCode> {
  return await withKeyspace(context, async (keyspace) => {
    const sentAt = performance.now();
    const status = await keyspace.call({ kind: "status" }, callOptions(context));
    const roundTripMs = performance.now() - sentAt;
    const moved = await refusalOf(keyspace, context);
    if (context.terminal.format === "json") {
      context.terminal.json({
        ...toJson(status),
        url: redactUrl(context.url),
        guarantee: keyspace.guarantee,
        shortfall: keyspace.status().shortfall,
        failoverRisk: keyspace.status().failoverRisk,
        move: moved?.details,
        roundTripMs,
      });
    } else {
      const usual = rows(redactUrl(context.url), status, keyspace, roundTripMs);
      const move = moved === undefined ? [] : [["not serving", `the store ${moved.what}`]];
      context.terminal.line(await table(["", ""], [...usual, ...move]));
    }
    return status.alarms.length === 0 && moved === undefined ? EXIT.ok : EXIT.no;
  });
}

/** Returns the MOVED error if a move has closed the store. The probing read needs no leader. */
function refusalOf(keyspace: Keyspace, context: Context): Promise<Failure | undefined> {
  const key = utf8("quorate/status");
  const read: RangeRequest = { kind: "range", key, consistency: "serializable" };
  return keyspace.call(read, callOptions(context)).then(
    () => undefined,
    (error: unknown) => (QuorateError.is(error, "MOVED") ? error.failure : undefined),
  );
}

function toJson(status: StatusResponse): Readonly<Record<string, unknown>> {
  const { clusterId, memberId, leader } = status;
  return { ...status, clusterId: hex(clusterId), memberId: hex(memberId), leader: hex(leader) };
}

function rows(
  url: string,
  status: StatusResponse,
  keyspace: Keyspace,
  roundTripMs: number,
): readonly (readonly string[])[] {
  const { guarantee } = keyspace;
  const { shortfall, failoverRisk } = keyspace.status();
  const used =
    status.quotaBytes === 0 ? "" : ` (${((100 * status.bytes) / status.quotaBytes).toFixed(1)} %)`;
  const common = [
    ["server", `${url}, version ${status.version}`],
    ["guarantee", `${guarantee.consistency}, durability ${guarantee.durability}`],
    ...(shortfall === undefined ? [] : [["because", shortfall.reason]]),
    ...(failoverRisk === undefined ? [] : [["but", failoverRisk.reason]]),
  ];
  const revision = ["revision", `${status.revision}, compacted to ${status.compactRevision}`];
  const [keys, leases] = [
    ["keys", String(status.keys)],
    ["leases", String(status.leases)],
  ];
  const withoutMembers = [
    ["executor", status.executor ?? "none: each process commits its own calls"],
    revision,
    keys,
    ["bytes", formatSize(status.bytes)],
    leases,
  ];
  const elsewhere = [
    ["member", `${hex(status.memberId)} of cluster ${hex(status.clusterId)}`],
    ["leader", `${hex(status.leader)}, term ${status.term}, commit index ${status.commitIndex}`],
    revision,
    keys,
    ["bytes", `${formatSize(status.bytes)} of ${formatSize(status.quotaBytes)}${used}`],
    leases,
    ["watchers", String(status.watchers)],
    ["alarms", status.alarms.length === 0 ? "none" : status.alarms.join(", ")],
  ];
  return [
    ...common,
    ...(/^(PostgreSQL|Redis|Valkey)/.test(status.version) ? withoutMembers : elsewhere),
    ["time", new Date(status.time).toISOString()],
    ["round trip", `${roundTripMs.toFixed(1)} ms`],
  ];
}

export function formatSize(bytes: number): string {
  if (bytes < 1024) return `${bytes} B`;
  const power = Math.min(4, Math.floor(Math.log2(bytes) / 10));
  return `${(bytes / 1024 ** power).toFixed(1)} ${["B", "KiB", "MiB", "GiB", "TiB"][power] ?? ""}`;
}
