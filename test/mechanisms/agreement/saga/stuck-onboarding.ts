/** A run with rounds, items and children, for the tests of the console and the CLI. */
import { define, type Quorate, type SagaHandle, steps } from "../../../../src/sdk/index.ts";

const Billing = define.saga<string>("billing");
const Onboard = define.saga("onboard", { retry: { attempts: 1 }, runTimeoutMs: 3_600_000 });
const USERS = Array.from({ length: 30 }, (_, at) => ({ name: `user-${at}`, token: "sesame" }));

/**
 * Starts the workers, and waits until the run `acme` needs attention. The invitations 27 and 28 fail.
 * A run waits for the signal `approved` before its pivot.
 */
export async function stuckOnboarding(
  q: Quorate,
  onInvite?: (name: string) => unknown,
): Promise<SagaHandle> {
  const list = steps(Onboard)
    .repeat("import", {
      run: ({ round, attempt }) =>
        round + attempt === 2 ? Promise.reject(new Error("busy")) : Promise.resolve(round),
      retry: { attempts: 2, minMs: 1 },
      compensate: () => {},
      until: ({ result }) => result === 3,
    })
    .child("billing", { saga: Billing, input: () => "company" })
    .each("teams", { items: () => ["support", "sales"], saga: Billing, input: ({ item }) => item })
    .signal("approved")
    .pivot("activate", { run: () => {} })
    .each("invite", {
      items: () => USERS,
      concurrency: 1,
      run: async ({ item: { name, token } }) => {
        await onInvite?.(name);
        if (/2[78]/.test(name)) throw new Error("the mailbox is full");
        return { link: `/join/${name}`, token };
      },
    });
  q.saga(Billing).work(steps(Billing).step("account", { run: () => "pro", compensate: () => {} }));
  q.saga(Onboard).work(list, { onError: () => {} });
  const run = await q.saga(Onboard).start({ plan: "pro" }, { id: "acme" });
  await q.saga(Onboard).signal(run.id, "approved", true);
  await run.result();
  return q.saga("onboard");
}
