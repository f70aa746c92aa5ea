/** Bugs of a group's member. Each changes the steps of a correct one. */
import type { ProcedureResult } from "../../../../src/contract/keyspace.ts";
import { step as stepProcedure } from "../../../../src/mechanisms/assignment/group/procedures.ts";
import {
  holdsOf,
  type MemberStep,
  type Stepped,
} from "../../../../src/mechanisms/assignment/group/step.ts";
import type { Wrap } from "../../../support/wrapped.ts";

type Send = (step: MemberStep) => Promise<Stepped>;

function stepping(change: (step: MemberStep, send: Send) => Promise<Stepped>): Wrap {
  return (inner) => ({
    run: async (_procedure, args, options): Promise<ProcedureResult<never>> => {
      const send: Send = async (step) => (await inner.run(stepProcedure, step, options)).result;
      return { result: (await change(args as MemberStep, send)) as never, revision: 0 };
    },
  });
}

export const releasesAtOnce = stepping(async (step, send) => {
  const stepped = await send(step);
  const revoked = holdsOf(stepped).filter(({ revokedAt }) => revokedAt !== undefined);
  const ended = revoked.map(({ unit, token }) => [unit, token] as const);
  if (ended.length > 0) await send({ ...step, ended });
  return stepped;
});

export const remembersTokens: Wrap = (inner) => {
  const tokens = new Map<string, number>();
  return stepping(async (step, send) => {
    const stepped = await send(step);
    const holds = holdsOf(stepped).map((hold) => {
      if (!tokens.has(hold.unit)) tokens.set(hold.unit, hold.token);
      return { ...hold, token: tokens.get(hold.unit) ?? 0 };
    });
    return { ...stepped, holds };
  })(inner);
};

export const outlivesSession = stepping((step, send) => send({ ...step, lease: undefined }));
