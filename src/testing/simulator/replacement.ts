/**
 * Destroys a server and replaces it as an operator would: removes the old member and adds a new
 * one. The new member starts with the same name and addresses and an empty disk.
 *
 * Invariants:
 * - I1 A server is destroyed only if all members are up, are voters and know each other. This
 *   ensures that the remaining servers form a majority and have all committed data.
 * - I2 A replacement always completes, despite other faults and even after the fault phase ends.
 */
import { must } from "../../base/assert.ts";
import type { ClusterCommand } from "../../contract/cluster.ts";
import type { PeerAddress } from "../../store/driver/peers.ts";
import { sleep } from "../../base/ports/clock.ts";
import { peerUrlOf } from "./membership.ts";
import type { SimServer } from "./server.ts";
import type { SimWorld } from "./world.ts";

/** The retry interval for a membership command, in ms. */
const RETRY_MS = 200;

/**
 * Destroys `victim` and replaces it after `afterMs`. Does nothing if the cluster cannot safely lose
 * a member.
 */
export function replaceServer(world: SimWorld, victim: SimServer, afterMs: number): void {
  if (world.servers.length < 3 || !world.servers.every((each) => isHealthy(each, world))) return;
  world.recordFault(victim.machine, "is permanently lost with its disk");
  world.expectHealing(victim.machine, afterMs);
  victim.lose();
  void replaceMember(world, victim, afterMs);
}

/**
 * Reports whether a server is up and is not repairing its data. Its member list must also show
 * every server as a voter with a known identity.
 */
function isHealthy({ driver }: SimServer, { servers }: SimWorld): boolean {
  const members = driver?.members() ?? [];
  const allAreVoters = members.every(
    ({ id, learner, identity }) =>
      !learner && identity !== "" && servers.some((each) => each.id === id),
  );
  const isUp = driver?.memberState().isRepairing === false;
  return isUp && allAreVoters && members.length === servers.length;
}

async function replaceMember(world: SimWorld, victim: SimServer, afterMs: number): Promise<void> {
  const { id: lost, name } = victim;
  const peerUrl = peerUrlOf(name);
  await sleep(world.controlIncarnation.clock, afterMs);
  await retryCommand(world, { kind: "remove", id: lost }, (members) =>
    members.every(({ id }) => id !== lost),
  );
  // A new leader may not have applied the removal yet, so exclude the old id.
  const isNew = ({ id, peerUrls }: PeerAddress): boolean => id !== lost && peerUrls[0] === peerUrl;
  const add = { kind: "add", name: "", peerUrls: [peerUrl], learner: false } as const;
  const members = await retryCommand(world, add, (all) => all.some(isNew));
  const { id } = must(members.find(isNew), "the new member was added");
  world.timeline.add(name, `is replaced by member ${id}, whose disk is empty`);
  const others = members.filter((each) => each.id !== id && each.id !== lost);
  victim.replace(id, others, world.disk(`${name} ${id}`));
}

/**
 * Sends `command` to the current leader until `isDone` returns true. Returns the resulting member
 * list.
 */
async function retryCommand(
  world: SimWorld,
  command: ClusterCommand,
  isDone: (members: readonly PeerAddress[]) => boolean,
): Promise<readonly PeerAddress[]> {
  for (;;) {
    const { cluster, driver, machine } = world.leader ?? {};
    const members = driver?.members() ?? [];
    // A leader applies only committed changes, so its member list can be trusted.
    if (members.length > 0 && isDone(members)) return members;
    if (cluster !== undefined) machine?.in(0, () => cluster.submitCommand(command, () => {}));
    await sleep(world.controlIncarnation.clock, RETRY_MS);
  }
}
