/**
 * Checks that the cluster recovers after the faults end.
 *
 * Rules:
 * - SIM-LIVE-2 All servers come back, and a new write is acknowledged within ten election timeouts.
 * - SIM-STATE-1 All members reach the same log index, and their states are then identical byte for
 *   byte.
 */
import { utf8 } from "../../base/bytes.ts";
import { SYSTEM } from "../../contract/auth.ts";
import type { Driver } from "../../store/driver/api.ts";
import { sleep } from "../../base/ports/clock.ts";
import { stateSum } from "./state-checksum.ts";
import { SLOW_SERVERS_MS } from "./faults.ts";
import type { SimServer } from "./server.ts";
import type { SimWorld } from "./world.ts";

const ELECTIONS = 10;
/** Time allowed for the servers to restart. A graceful stop first waits for requests in flight. */
const RESTART_MS = 30_000;
/** Time allowed for the members to reach the same log index. */
const CONVERGE_MS = 30_000;
const POLL_MS = 10;

/** The checksum of a member's final state. */
export interface StateSum {
  readonly member: string;
  readonly revision: number;
  readonly compactRevision: number;
  readonly sum: number;
}

/**
 * Waits until a new write is acknowledged, or reports a violation on timeout. Call it when the
 * faults end.
 */
export async function recover(world: SimWorld): Promise<void> {
  const { clock } = world.controlIncarnation;
  const fromMs = world.queue.nowMs;
  // Wait for delayed messages that are still in flight.
  await sleep(clock, SLOW_SERVERS_MS);
  while (!world.servers.every(({ serves }) => serves)) {
    if (world.queue.nowMs - fromMs > RESTART_MS) {
      const away = world.servers.filter(({ serves }) => !serves).map(({ name }) => name);
      return world.reportViolation(
        "SIM-LIVE-2",
        `still down ${RESTART_MS} ms after the faults ended: ${away.join()}`,
      );
    }
    await sleep(clock, POLL_MS);
  }
  const healedMs = world.queue.nowMs;
  const withinMs = ELECTIONS * world.settings.electionMs;
  let acknowledged = false;
  for (let at = 0; !acknowledged; at++) {
    if (world.queue.nowMs - healedMs > withinMs) {
      const text = `no write was acknowledged within ${withinMs} ms after healing: ${describeServers(world)}`;
      return world.reportViolation("SIM-LIVE-2", text);
    }
    submitWrite(world.leader, at, () => (acknowledged = true));
    await sleep(clock, POLL_MS);
  }
}

function submitWrite(leader: SimServer | undefined, at: number, acknowledged: () => void): void {
  const { driver } = leader ?? {};
  if (leader === undefined || driver === undefined) return;
  const put = { kind: "put", key: utf8("healed"), value: utf8(String(at)) } as const;
  leader.machine.in(0, () =>
    driver.submit(
      put,
      undefined,
      ({ ok }) => {
        if (ok) acknowledged();
      },
      SYSTEM,
    ),
  );
}

/**
 * Waits until all members reach the same log index, then compares and returns their checksums. On
 * timeout, reports a violation and returns an empty list.
 */
export async function checkConvergence(world: SimWorld): Promise<readonly StateSum[]> {
  const fromMs = world.queue.nowMs;
  const indices = (): readonly (bigint | number | undefined)[] =>
    world.servers.map(({ driver }) => driver?.status().commitIndex);
  while (indices().some((index, _, [first]) => index === undefined || index !== first)) {
    if (world.queue.nowMs - fromMs > CONVERGE_MS) {
      world.reportViolation(
        "SIM-STATE-1",
        `the servers did not converge within ${CONVERGE_MS} ms: ${describeServers(world)}`,
      );
      return [];
    }
    await sleep(world.controlIncarnation.clock, POLL_MS);
  }
  const sums: StateSum[] = [];
  for (const { name, driver } of world.servers)
    if (driver !== undefined) sums.push(await sumOf(name, driver));
  const [first] = sums;
  const other = sums.find(({ sum }) => sum !== first?.sum);
  if (other !== undefined && first !== undefined)
    world.reportViolation(
      "SIM-STATE-1",
      `${first.member} and ${other.member} are in different states at revision ${first.revision}: ${describeServers(world)}`,
    );
  return sums;
}

async function sumOf(member: string, driver: Driver): Promise<StateSum> {
  const { revision, compactRevision } = driver.status();
  return { member, revision, compactRevision, sum: await stateSum(driver) };
}

function describeServers({ servers }: SimWorld): string {
  return servers
    .map(({ name, driver }) => {
      if (driver === undefined) return `${name} is down`;
      const { role, term } = driver.memberState();
      return `${name} is ${role} in term ${term}, applied ${driver.status().commitIndex}`;
    })
    .join("; ");
}
