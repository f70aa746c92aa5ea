/**
 * `etcdserverpb.Maintenance`: member status, alarms and data hashes.
 *
 * Differences from etcd:
 * - Alarms are cluster-wide. They are reported under this member's id. A request to clear an alarm
 *   can name any member id.
 * - Hashes are comparable only between Quorate servers.
 * - Defragment does nothing, because compaction already frees the space.
 * - Downgrade rejects every target, because no older version could serve the data. etcd accepts its
 *   previous version.
 */
import { fail } from "../../base/errors.ts";
import type { AlarmKind } from "../../contract/requests.ts";
import { MAINTENANCE, type DowngradeRequest } from "../../wire/etcd/cluster.ts";
import {
  METHODS,
  type AlarmMember,
  type AlarmRequest,
  type Header,
} from "../../wire/etcd/messages.ts";
import { etcdError, type EtcdErrorName } from "../grpc/etcd-statuses.ts";
import { unary, type UnaryMethod } from "../grpc/method.ts";
import { moveLeader } from "./cluster.ts";
import type { EtcdContext } from "./context.ts";

const NO_ALARM = 0;
const ACTIONS = ["get", "activate", "deactivate"] as const;
const DOWNGRADES = ["validate", "enable", "cancel"] as const;
/** Indexed by etcd's alarm number. Quorate's other alarms have no etcd equivalent. */
const ALARMS: readonly (AlarmKind | undefined)[] = [undefined, "NOSPACE", "CORRUPT"];
/** The compact revision that etcd reports for a store that was never compacted. */
const NEVER_COMPACTED = -1;

export function maintenanceMethods(
  context: EtcdContext,
): readonly (readonly [string, UnaryMethod])[] {
  return [
    unary(METHODS.status, () => {
      context.authorize({ kind: "status" });
      const status = context.driver.status();
      const { bytes, leader, term, commitIndex, alarms, revision } = status;
      return {
        header: context.header(revision),
        version: context.settings.version,
        dbSize: bytes,
        dbSizeInUse: bytes,
        leader,
        raftIndex: commitIndex,
        raftAppliedIndex: commitIndex,
        raftTerm: term,
        errors: [
          ...(leader === 0n ? ["etcdserver: no leader"] : []),
          ...toEtcdAlarms(context, alarms).map(
            ({ memberId, alarm }) => `memberID:${memberId} alarm:${ALARMS[alarm]} `,
          ),
        ],
        isLearner: context.cluster.isLearner,
      };
    }),
    unary(METHODS.alarm, (message) => handleAlarm(context, message)),
    unary(METHODS.hashKv, async ({ revision: at }) => {
      context.authorize({ kind: "hash" });
      refuseCompacted(at, context.driver.status().compactRevision);
      const found = await context.submit({ kind: "hash", revision: at });
      const { revision, hash, compactRevision } = found;
      const compacted = compactRevision > 0 ? compactRevision : NEVER_COMPACTED;
      return { header: context.header(revision), hash, compactRevision: compacted };
    }),
    unary(MAINTENANCE.hash, async () => {
      const { revision, hash } = await context.submit({ kind: "hash", withAuth: true });
      return { header: context.header(revision), hash };
    }),
    unary(MAINTENANCE.defragment, () => {
      context.authorize({ kind: "maintain" });
      return {};
    }),
    unary(MAINTENANCE.moveLeader, async ({ targetId }) => {
      context.authorize({ kind: "maintain" });
      await moveLeader(context, targetId);
      return {};
    }),
    unary(MAINTENANCE.downgrade, (message) => {
      context.authorize({ kind: "maintain" });
      throw etcdError(downgradeRefusal(message));
    }),
  ];
}

/** The version syntax that etcd accepts. The patch number is optional. */
const VERSION = /^\d{1,18}\.\d{1,18}(\.\d{1,18}(-[0-9A-Za-z.-]*)?(\+[0-9A-Za-z.-]*)?)?$/;

/** Returns the error for a downgrade request. Even `cancel` fails, since no downgrade can start. */
function downgradeRefusal({ action, version }: DowngradeRequest): EtcdErrorName {
  switch (DOWNGRADES[action]) {
    case "validate":
    case "enable":
      return VERSION.test(version) ? "badTarget" : "wrongVersion";
    case "cancel":
      return "noDowngrade";
    default:
      return "unknownMethod";
  }
}

/** Throws COMPACTED if the history needed to hash `revision` has been compacted. */
function refuseCompacted(revision: number, compactRevision: number): void {
  if (revision <= 0 || revision > compactRevision) return;
  throw fail("COMPACTED", {
    object: `hash at revision ${revision}`,
    what: `is not possible: revisions up to ${compactRevision} have been compacted`,
    remedy: "Ask for a newer revision.",
  });
}

/** Converts alarms to etcd's form, under this member's id. Omits kinds that etcd does not have. */
function toEtcdAlarms(context: EtcdContext, kinds: readonly AlarmKind[]): readonly AlarmMember[] {
  const { memberId } = context.ids();
  return ALARMS.flatMap((kind, alarm) =>
    kind !== undefined && kinds.includes(kind) ? [{ memberId, alarm }] : [],
  );
}

/**
 * Handles an alarm request. As in etcd, `get` returns the active alarms, and the other actions
 * return the affected alarms.
 */
async function handleAlarm(
  context: EtcdContext,
  { action, alarm }: AlarmRequest,
): Promise<{ readonly header: Header; readonly alarms: readonly AlarmMember[] }> {
  const matches = (each: AlarmMember): boolean => alarm === NO_ALARM || each.alarm === alarm;
  const actionName = ACTIONS[action] ?? "get";
  if (actionName !== "get") context.authorize({ kind: "alarm", action: actionName });
  const kind = ALARMS[alarm];
  const before = await context.submit({ kind: "alarm", action: "get" });
  const raised = toEtcdAlarms(context, before.alarms).filter(matches);
  if (actionName === "get") return { header: context.header(before.revision), alarms: raised };
  if (kind === undefined) return { header: context.header(before.revision), alarms: [] };
  const after = await context.submit({ kind: "alarm", action: actionName, alarm: kind });
  const alarms =
    actionName === "activate" ? toEtcdAlarms(context, after.alarms).filter(matches) : raised;
  return { header: context.header(after.revision), alarms };
}
