/** Corrects an admitted call once its true cost is known. */
import type { QuorateError } from "../../../base/errors.ts";
import type { PrimitiveObject, Refused } from "../../kit/object/object.ts";
import type { Accepted } from "../../kit/object/results.ts";
import { DEBT_BURSTS_MAX, type Reply } from "./admission.ts";
import type { Decider, Decision } from "./decision.ts";
import type { TakeStep } from "./procedures.ts";
import type { Admitted } from "./result.ts";

/** Only the first of `cancel` and `settle` counts. After that, both return `duplicate: true`. */
export interface Reservation extends Admitted {
  /** How long the caller must wait before it proceeds. Always 0 unless `reserve` was given `waitMs`. */
  readonly delayMs: number;
  /** Lets another process call `settle` of the limit. Never take it from an untrusted client: it says what may be refunded. */
  readonly id: string;
  /**
   * Cancels an unused reservation and refunds its capacity. Capacity that has already refilled is
   * not refunded again. Never throws.
   * If the refund certainly failed, you can call `cancel` again.
   */
  cancel(): Promise<Accepted | Refused<"outage">>;
  /**
   * Books the true cost in place of the reserved one. A lower cost refunds the difference, as `cancel`
   * does. A higher cost is never refused: the key goes into debt, which later calls wait out. Throws
   * INVALID unless `cost` is a whole number from 0 up to 100 times the burst.
   */
  settle(cost: number): Promise<Accepted | Refused<"outage">>;
}

const MARK_LENGTH_MAX = 4;

export function reservationOf(
  on: PrimitiveObject,
  decider: Decider,
  step: () => TakeStep,
  decision: Decision,
): Pick<Reservation, "id" | "cancel" | "settle"> {
  let first: ReturnType<Reservation["settle"]> | undefined;
  const allowRetry = (): void => void (first = undefined);
  const settleOnce: Reservation["settle"] = async (cost) => {
    requireCost(on, step(), cost);
    const duplicate = first !== undefined;
    first ??= settle(decider, step(), decision, cost, allowRetry);
    const result = await first;
    return result.ok ? { ok: true, duplicate } : result;
  };
  return { id: formatId(step().cost, decision), cancel: () => settleOnce(0), settle: settleOnce };
}

/** Implements `settle` of the limit. */
export async function settleById(
  on: PrimitiveObject,
  decider: Decider,
  step: TakeStep,
  id: string,
  cost: number,
): Promise<Accepted | Refused<"outage">> {
  const [[taken] = [], ...marks] = String(id)
    .split("_")
    .map((part) => part.split(":").map(Number));
  const isValid = marks.every(
    (mark) => mark.length <= MARK_LENGTH_MAX && mark.every(Number.isFinite),
  );
  if (
    taken === undefined ||
    !Number.isSafeInteger(taken) ||
    taken < 0 ||
    !isValid ||
    marks.length > step.keys.length
  )
    throw on.invalidValue("the reservation", id, "Give the id that reserve has returned.");
  requireCost(on, step, cost);
  const left = marks.map((mark) => ({ free: 0, resetMs: 0, mark }));
  const reply: Reply = { ok: true, delayMs: 0, refusedBy: 0, taken, blockedMs: 0, left };
  return await settle(decider, { ...step, cost: taken }, [reply, false], cost, (error) => {
    throw error;
  });
}

/** The id has what was taken from the backend, and the mark of each policy. */
function formatId(cost: number, [{ left }, isOutage]: Decision): string {
  return isOutage ? "0" : [cost, ...left.map(({ mark }) => mark.join(":"))].join("_");
}

function requireCost(on: PrimitiveObject, { policies }: TakeStep, cost: number): void {
  const most = DEBT_BURSTS_MAX * Math.min(...policies.map(({ burst }) => burst));
  if (Number.isSafeInteger(cost) && cost >= 0 && cost <= most) return;
  throw on.invalidValue("cost", cost, `Give a whole number from 0 to ${most}.`);
}

async function settle(
  decider: Decider,
  step: TakeStep,
  [reply, isOutage]: Decision,
  cost: number,
  onDefiniteError: (error: QuorateError) => void,
): Promise<Accepted | Refused<"outage">> {
  if (cost === step.cost) return { ok: true, duplicate: false };
  if (cost > step.cost)
    return await decider.charge(step, cost - step.cost, isOutage, onDefiniteError);
  const unused = { ...reply, taken: Math.max(0, reply.taken - cost) };
  return await decider.refund(step, [unused, isOutage], undefined, onDefiniteError);
}
