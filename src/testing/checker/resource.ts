/**
 * Checks fencing at a resource. The tokens of accepted writes never decrease, and each token
 * belongs to one holder.
 *
 * The state of such a resource is the last token and its holder. Accepted writes are ordered by
 * token, and within a token by time. They are linearizable unless one write returned and a write
 * with a lower token was invoked afterwards.
 *
 * Invariants:
 * - I1 Every refusal is caused by a competing write that might have been accepted. That write has a
 *   higher token, or the same token and another holder.
 * - I2 Let T be the lowest token that could have caused a refusal. After that refusal, the resource
 *   accepts no token below T.
 *
 * Source: Kleppmann, "How to do distributed locking" (2016), for fencing;
 * docs/internals/spec/selection.md GRD-1 to GRD-3.
 */
import type { GuardedCall } from "./history/calls.ts";
import type { History, Operation } from "./history/history.ts";
import { Findings, formatOperation, type Verdict } from "./verdict.ts";

interface Write {
  readonly call: GuardedCall;
  readonly operation: Operation;
  readonly status: "accepted" | "refused" | "unknown";
}

export function checkResources(history: History): Verdict | undefined {
  const resources = new Map<string, Write[]>();
  let writes = 0;
  for (const operation of history.operations) {
    const { call, outcome } = operation;
    if (call.kind !== "guarded" || outcome.kind === "definite") continue;
    writes++;
    const answer =
      outcome.kind === "answer" ? (outcome.answer as { accepted: boolean }) : undefined;
    const status = answer === undefined ? "unknown" : answer.accepted ? "accepted" : "refused";
    const own = resources.get(call.resource);
    if (own === undefined) resources.set(call.resource, [{ call, operation, status }]);
    else own.push({ call, operation, status });
  }
  if (writes === 0) return undefined;
  const findings = new Findings();
  for (const own of resources.values()) checkResource(own, findings);
  return findings.verdict("resource", { resources: resources.size, writes });
}

function checkResource(writes: readonly Write[], findings: Findings): void {
  checkHolders(writes, findings);
  const causes = checkRefusals(writes, findings);
  const returns = writes
    .filter(({ status }) => status !== "unknown")
    .toSorted((a, b) => a.operation.returned - b.operation.returned);
  // The highest token that the resource is known to have seen, and the write that proves it.
  let highest: { readonly write: Write; readonly token: number } | undefined;
  let at = 0;
  for (const each of writes.toSorted((a, b) => a.operation.invoked - b.operation.invoked)) {
    for (; (returns[at]?.operation.returned ?? Infinity) < each.operation.invoked; at++) {
      const write = returns[at] as Write;
      const token =
        write.status === "accepted" ? write.call.token : (causes.get(write) ?? -Infinity);
      if (highest === undefined || token > highest.token) highest = { write, token };
    }
    if (each.status !== "accepted" || highest === undefined || each.call.token >= highest.token)
      continue;
    const { call, operation, status } = highest.write;
    findings.add({
      rule: "HIST-RESOURCE-TOKEN",
      what: `${call.resource} accepted token ${each.call.token} (${formatOperation(each.operation)}) after it had ${status} ${call.token} (${formatOperation(operation)})`,
      place: each.operation.returned,
      operations: [each.operation.id, operation.id],
    });
  }
}

function checkHolders(writes: readonly Write[], findings: Findings): void {
  const accepted = new Map<number, Write>();
  for (const each of writes) {
    if (each.status !== "accepted") continue;
    const other = accepted.get(each.call.token);
    if (other === undefined) accepted.set(each.call.token, each);
    else if (other.call.holder !== each.call.holder)
      findings.add({
        rule: "HIST-RESOURCE-HOLDER",
        what: `${each.call.resource} accepted token ${each.call.token} from ${other.call.holder} and from ${each.call.holder}`,
        place: each.operation.returned,
        operations: [each.operation.id, other.operation.id],
      });
  }
}

/**
 * Checks that the resource had a reason for every write that it refused. For each refused write,
 * returns the lowest competing token that could have caused the refusal.
 */
function checkRefusals(writes: readonly Write[], findings: Findings): ReadonlyMap<Write, number> {
  const causes = new Map<Write, number>();
  const possiblyAccepted = writes
    .filter(({ status }) => status !== "refused")
    .toSorted((a, b) => a.operation.invoked - b.operation.invoked);
  const tokens: number[] = [];
  const holders = new Map<number, Set<string>>();
  let at = 0;
  for (const each of writes
    .filter(({ status }) => status === "refused")
    .toSorted((a, b) => a.operation.returned - b.operation.returned)) {
    for (; (possiblyAccepted[at]?.operation.invoked ?? Infinity) < each.operation.returned; at++) {
      const { token, holder } = (possiblyAccepted[at] as Write).call;
      const known = holders.get(token);
      if (known !== undefined) known.add(holder);
      else {
        holders.set(token, new Set([holder]));
        tokens.splice(firstAbove(tokens, token), 0, token);
      }
    }
    const { token, holder, resource } = each.call;
    const others = [...(holders.get(token) ?? [])].some((other) => other !== holder);
    const cause = others ? token : tokens[firstAbove(tokens, token)];
    if (cause !== undefined) causes.set(each, cause);
    else
      findings.add({
        rule: "HIST-RESOURCE-REFUSAL",
        what: `${resource} refused token ${token} (${formatOperation(each.operation)}) although it cannot have seen a higher token`,
        place: each.operation.returned,
        operations: [each.operation.id],
      });
  }
  return causes;
}

/** Returns the index of the first number above `least`. `numbers` must be ascending. */
function firstAbove(numbers: readonly number[], least: number): number {
  let low = 0;
  let high = numbers.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((numbers[middle] as number) <= least) low = middle + 1;
    else high = middle;
  }
  return low;
}
