/**
 * The procedures of all primitives. Servers and embedded backends register this list, and refuse
 * every other procedure.
 *
 * A released version stays in this list beside its successor. `test/system/releases` checks both rules:
 * - A version that clients call stays for one more release, so that older clients keep working.
 * - A version that a deadline runs stays for good, because a stored deadline can be years old.
 */
import type { Procedure } from "../contract/procedure.ts";
import * as counter from "./aggregation/counter/procedures.ts";
import * as limit from "./aggregation/limit/procedures.ts";
import * as windows from "./aggregation/windows/procedures.ts";
import * as windowsReads from "./aggregation/windows/reads.ts";
import * as config from "./agreement/config/procedures.ts";
import * as saga from "./agreement/saga/procedures.ts";
import { expireSchedule } from "./assignment/schedule/expiry.ts";
import { fire as fireSchedule } from "./assignment/schedule/fire.ts";
import { twoPhaseSteps } from "./agreement/two-phase/procedures.ts";
import * as schedule from "./assignment/schedule/procedures.ts";
import * as group from "./assignment/group/procedures.ts";
import * as queue from "./assignment/queue/procedures.ts";
import * as shards from "./assignment/shards/procedures.ts";
import * as document from "./convergence/document/procedures.ts";
import { checkAwaited } from "./kit/worker/idle-workers.ts";
import * as consumer from "./ordering/topic/consumer/procedures.ts";
import * as topic from "./ordering/topic/procedures.ts";
import * as topicUpkeep from "./ordering/topic/upkeep.ts";
import * as registry from "./membership/registry/procedures.ts";
import * as blockSequence from "./ordering/block-sequence/procedures.ts";
import * as sequence from "./ordering/sequence/procedures.ts";
import * as snowflake from "./ordering/snowflake/procedures.ts";
import * as barrier from "./selection/barrier/procedures.ts";
import * as lock from "./selection/lock/procedures.ts";
import * as contention from "./selection/contention/procedures.ts";
import * as dispatch from "./selection/dispatch/procedures.ts";
import * as guard from "./selection/guard/procedures.ts";
import * as inventory from "./selection/inventory/procedures.ts";
import * as latch from "./selection/latch/procedures.ts";
import * as waitingRoom from "./selection/waiting-room/procedures.ts";
import * as once from "./suppression/once/procedures.ts";

export const allProcedures: readonly Procedure<never, unknown>[] = [
  contention.enter,
  contention.check,
  contention.leave,
  contention.expire,
  contention.extend,
  contention.detach,
  contention.stamp,
  contention.proclaim,
  contention.list,
  contention.resize,
  lock.markRevoked,
  guard.admit,
  inventory.inventorySteps,
  inventory.expire,
  inventory.sweep,
  latch.countDown,
  waitingRoom.roomSteps,
  waitingRoom.advance,
  dispatch.jobSteps,
  dispatch.moveOn,
  dispatch.wake,
  dispatch.sweep,
  barrier.arrive,
  barrier.depart,
  barrier.leaveGeneration,
  barrier.survey,
  saga.sagaRequests,
  saga.sagaTurns,
  saga.sagaHeartbeats,
  saga.survey,
  saga.wake,
  saga.expire,
  saga.purge,
  twoPhaseSteps,
  once.onceSteps,
  once.sweep,
  counter.add,
  windows.declare,
  windows.open,
  windows.stage,
  windows.commit,
  windows.requestFlush,
  windowsReads.poll,
  windowsReads.survey,
  config.write,
  registry.register,
  registry.lease,
  registry.leave,
  registry.expire,
  registry.forget,
  sequence.issue,
  sequence.trim,
  blockSequence.reserve,
  snowflake.lease,
  snowflake.survey,
  limit.take,
  limit.sweep,
  schedule.scheduleSteps,
  expireSchedule,
  fireSchedule,
  shards.create,
  shards.step,
  shards.serve,
  shards.change,
  shards.remove,
  queue.queueSteps,
  queue.queueTurns,
  queue.queueHeartbeats,
  queue.ripen,
  queue.expire,
  queue.settle,
  queue.timer,
  group.step,
  group.leaseStep,
  group.expire,
  group.survey,
  checkAwaited,
  consumer.consume,
  consumer.operate,
  consumer.transact,
  topic.publish,
  topic.openProducer,
  topic.create,
  topic.setPolicy,
  topic.cancelUpkeep,
  topic.sweep,
  topicUpkeep.upkeep,
  topicUpkeep.review,
  document.append,
  document.putPage,
  document.expireUpload,
  document.saveVersion,
  document.sweep,
] as readonly Procedure<never, unknown>[];
