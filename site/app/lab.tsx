/** The lab in the page: the settings of a run, beside its player. The query holds all state. */
import { useEffect, useMemo, useState } from "react";
import { algorithms, check, type Fault, FAULTS } from "../../src/lab/index.ts";
import { attempt, type Change, cleared, Invalid, useQuery } from "./address.tsx";
import { Player } from "./player.tsx";
import { NODES_MAX, parseInteger, record, type Recording } from "./recording.ts";

/** The default of `quorate lab --check`. */
const SEEDS = 500;

interface Props {
  readonly recording: Recording;
  readonly change: Change;
}

export function Lab() {
  const [query, change] = useQuery();
  const settings = new URLSearchParams(query);
  settings.delete("step");
  const key = String(settings);
  const recorded = useMemo(() => attempt(() => record(new URLSearchParams(key))), [key]);
  const step = attempt(() => parseInteger(query, "step", 0));
  const reset = (): void => change(cleared(query));
  if (recorded instanceof Error) return <Invalid error={recorded} reset={reset} />;
  if (step instanceof Error) return <Invalid error={step} reset={reset} />;
  // Other settings give another run, which is shown to its end.
  const props: Props = {
    recording: recorded,
    change: (values) => change({ ...values, step: undefined }),
  };
  return (
    <>
      <form className="panel" aria-label="Settings" onSubmit={(event) => event.preventDefault()}>
        <label className="field">
          <span>Algorithm</span>
          <select
            value={recorded.algorithm.name}
            onChange={({ target }) => change({ ...cleared(query), algorithm: target.value })}
          >
            {algorithms.map(({ name, title }) => (
              <option key={name} value={name}>
                {title}
              </option>
            ))}
          </select>
        </label>
        <Settings {...props} />
        <Faults {...props} isPicked={!query.has("fault")} />
        {recorded.run.violation === undefined && <Search key={key} {...props} />}
      </form>
      <Player key={key} recording={recorded} step={step} query={query} change={change} />
    </>
  );
}

function Settings({ recording: { algorithm, options, run }, change }: Props) {
  // An algorithm promises nothing with fewer nodes than its default.
  const least = algorithm.nodes ?? 3;
  const counts = Array.from({ length: NODES_MAX - least + 1 }, (_, at) => least + at);
  // The field may be empty or invalid while the user types.
  const [draft, setDraft] = useState<string>();
  return (
    <>
      <div>
        <label>
          <input
            type="checkbox"
            checked={!run.unsafe}
            onChange={() => change({ unsafe: run.unsafe ? undefined : "1" })}
          />{" "}
          <strong>Safeguard</strong>
        </label>
        <br />
        <small>{algorithm.safeguard.text}</small>
      </div>
      <div className="pairs">
        <label className="field">
          <span>Seed</span>
          <input
            type="number"
            min={0}
            max={2 ** 32 - 1}
            required
            value={draft ?? options.seed}
            onBlur={() => setDraft(undefined)}
            onChange={({ target }) => {
              setDraft(target.value);
              if (target.validity.valid) change({ seed: String(target.valueAsNumber) });
            }}
          />
        </label>
        <label className="field">
          <span>Nodes</span>
          <select
            value={options.nodes ?? least}
            onChange={({ target }) => change({ nodes: target.value })}
          >
            {counts.map((count) => (
              <option key={count}>{count}</option>
            ))}
          </select>
        </label>
      </div>
      <label className="field">
        <span>Timing</span>
        <select value={run.timing} onChange={({ target }) => change({ timing: target.value })}>
          <option>synchronous</option>
          <option>asynchronous</option>
        </select>
      </label>
    </>
  );
}

function Faults({ recording, change, isPicked }: Props & { readonly isPicked: boolean }) {
  const { algorithm, run } = recording;
  const forced = run.unsafe ? algorithm.safeguard.fault : undefined;
  const chosen = run.faults.filter((fault) => fault !== forced);
  const beyond = chosen.filter((fault) => !algorithm.faults?.includes(fault));
  const toggle = (fault: Fault): void => {
    const faults = chosen.includes(fault)
      ? chosen.filter((each) => each !== fault)
      : [...chosen, fault];
    change({ fault: faults.join(",") || "none" });
  };
  return (
    <fieldset>
      <legend>Faults</legend>
      <div className="pairs">
        {(Object.keys(FAULTS) as Fault[]).map((fault) => (
          <label key={fault} title={FAULTS[fault]}>
            <input
              type="checkbox"
              checked={run.faults.includes(fault)}
              disabled={fault === forced || (fault === "byzantine" && algorithm.lies === undefined)}
              onChange={() => toggle(fault)}
            />{" "}
            {fault}
          </label>
        ))}
      </div>
      <small>
        {isPicked && "The seed picks the faults until you change one."}
        {beyond.length > 0 &&
          `${algorithm.name} does not promise to tolerate ${beyond.join(", ")}.`}
      </small>
    </fieldset>
  );
}

/** Looks for a seed that violates the invariant. Each seed is a task, so the page stays usable. */
function Search({ recording: { algorithm, options }, change }: Props) {
  const [seed, setSeed] = useState<number>();
  useEffect(() => {
    if (seed === undefined || seed > SEEDS) return undefined;
    const timer = setTimeout(() => {
      if (check(algorithm, { ...options, seed, seeds: 1 }).violations === 0) setSeed(seed + 1);
      else change({ seed: String(seed) });
    });
    return () => clearTimeout(timer);
  }, [algorithm, options, seed, change]);
  const isDone = seed !== undefined && seed > SEEDS;
  return (
    <div>
      <button type="button" onClick={() => setSeed(1)}>
        Find a violation
      </button>{" "}
      {seed !== undefined && !isDone && <small>seed {seed}</small>}
      <div role="status">{isDone && `All ${SEEDS} seeds keep the invariant.`}</div>
    </div>
  );
}
