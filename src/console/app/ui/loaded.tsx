/** Shows data that is loading, has failed to load, or is out of date. */
import type { ReactNode } from "react";
import type { Problem } from "../client.ts";
import type { Live } from "../live.ts";
import { Notice, Quiet } from "./layout.tsx";

export function Loaded<T>(props: {
  readonly live: Live<T>;
  readonly children: (data: T) => ReactNode;
}) {
  const { data, problem } = props.live;
  const isOld = data !== undefined;
  return (
    <>
      {problem !== undefined && (
        <ProblemNotice
          lead={isOld ? "This view is out of date." : "Cannot load this."}
          problem={problem}
        />
      )}
      {data === undefined ? !problem && <Quiet>Loading…</Quiet> : props.children(data)}
    </>
  );
}

export function ProblemNotice({
  lead,
  problem,
}: {
  readonly lead: string;
  readonly problem: Problem;
}) {
  return (
    <Notice tone="bad">
      <b>{lead}</b>
      <p>
        {problem.message} {problem.remedy}
      </p>
    </Notice>
  );
}
