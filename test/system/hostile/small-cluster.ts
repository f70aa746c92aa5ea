/** Three servers with the smallest documented quota and heap. */
import { ProcessCluster } from "../cluster/processes.ts";

export const SMALL_HEAP = "--max-old-space-size=160";

export async function startSmallCluster(flags: readonly string[] = []): Promise<ProcessCluster> {
  const cluster = await ProcessCluster.start(3, {
    flags: ["--quota-bytes", "64m", ...flags],
    wrapper: ["env", `NODE_OPTIONS=${SMALL_HEAP}`],
  });
  await cluster.leader();
  return cluster;
}
