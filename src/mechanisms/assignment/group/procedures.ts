/** The backend side of a group of partitions. */
import type { Procedure } from "../../../contract/procedure.ts";
import { lockProcedure } from "../../kit/procedure.ts";
import * as is from "../../kit/schema.ts";
import { assignPartitions } from "./assignor.ts";
import { type MemberStep, memberStepFields, stepMember, type Stepped } from "./step.ts";

/** Takes one step of a member that has a session. See `stepMember`. */
export const step: Procedure<MemberStep, Stepped> = lockProcedure(
  "assignment/group/step@1",
  is.struct<MemberStep>(memberStepFields),
  (tx, args) => stepMember(tx, args, assignPartitions),
  ({ prefix }) => prefix,
);
