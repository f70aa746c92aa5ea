/**
 * Tracks the leader of each term, as reported by the servers. Every term with a leader, except the
 * first, counts as a leader change.
 *
 * Rule SIM-LEAD-1: a term has at most one leader.
 */
import type { MemberState } from "../../store/driver/api.ts";

export class LeaderTerms {
  readonly #byTerm = new Map<number, string>();
  readonly #report: (rule: string, text: string) => void;

  constructor(report: (rule: string, text: string) => void) {
    this.#report = report;
  }

  /** Records the role and term that `server` reports. */
  recordRole(server: string, { role, term }: MemberState): void {
    if (role !== "leader") return;
    const known = this.#byTerm.get(term);
    if (known === undefined) this.#byTerm.set(term, server);
    else if (known !== server)
      this.#report("SIM-LEAD-1", `${server} and ${known} were both leader in term ${term}`);
  }

  /** How often leadership has changed. */
  get changes(): number {
    return Math.max(0, this.#byTerm.size - 1);
  }
}
