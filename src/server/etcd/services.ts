/** Combines the services of the etcd API into one method table. */
import { healthMethods } from "../grpc/health.ts";
import type { Cluster } from "../../store/service/cluster/cluster.ts";
import { MAINTENANCE } from "../../wire/etcd/cluster.ts";
import { METHODS } from "../../wire/etcd/messages.ts";
import { etcdError } from "../grpc/etcd-statuses.ts";
import type { Methods, StreamMethod, UnaryMethod } from "../grpc/method.ts";
import { authMethods } from "./auth.ts";
import { clusterMethods } from "./cluster.ts";
import type { EtcdContext } from "./context.ts";
import { electionMethods } from "./election.ts";
import { kvMethods } from "./kv.ts";
import { leaseMethods } from "./lease.ts";
import { lockMethods } from "./lock.ts";
import { maintenanceMethods } from "./maintenance.ts";
import { snapshotMethods } from "./snapshot.ts";
import { watchMethods } from "./watch.ts";

/**
 * The methods that a learner (non-voting member) serves. It also serves serializable range reads.
 */
const LEARNER_METHODS: ReadonlySet<string> = new Set([
  METHODS.status.path,
  MAINTENANCE.snapshot.path,
]);

/** Returns all methods of the etcd API. `healthy` reports whether the server accepts calls. */
export function etcdMethods(context: EtcdContext, healthy: () => boolean): Methods {
  const all = allMethods(context, healthy);
  return context.cluster.isClustered ? restrictLearnerMethods(all, context.cluster) : all;
}

/**
 * Makes most methods fail on a learner, as etcd does, because a learner's data may be very stale.
 */
function restrictLearnerMethods(all: Methods, cluster: Cluster): Methods {
  return new Map(
    [...all].map(([path, method]) => {
      const isOpen = path.startsWith("/grpc.") || LEARNER_METHODS.has(path);
      return [path, isOpen ? method : rejectOnLearner(method, cluster)];
    }),
  );
}

function rejectOnLearner(
  method: UnaryMethod | StreamMethod,
  cluster: Cluster,
): UnaryMethod | StreamMethod {
  if (method.kind === "unary") {
    const run: UnaryMethod["run"] = (request, call) => {
      const isSerializable = "serializable" in request && request.serializable === true;
      if (isSerializable || !cluster.isLearner) return method.run(request, call);
      throw etcdError("notForLearners");
    };
    return { ...method, run };
  }
  const open: StreamMethod["open"] = (outgoing) => {
    if (!cluster.isLearner) return method.open(outgoing);
    outgoing.end(etcdError("notForLearners"));
    return { received: () => {}, finished: () => {}, drained: () => {}, closed: () => {} };
  };
  return { ...method, open };
}

function allMethods(context: EtcdContext, healthy: () => boolean): Methods {
  return new Map([
    ...healthMethods(healthy),
    ...kvMethods(context),
    ...leaseMethods(context),
    ...watchMethods(context),
    ...maintenanceMethods(context),
    ...snapshotMethods(context),
    ...clusterMethods(context),
    ...authMethods(context),
    ...lockMethods(context),
    ...electionMethods(context),
  ]);
}
