/** Looks for trouble in the namespaces inside the current one, the nearest first. */
import type { WaitGraph } from "../../../mechanisms/selection/contention/wait-graph.ts";
import { Client, Problem, type Scan } from "../client.ts";
import { type Live, useLive } from "../live.ts";
import type { AnyObject, Page } from "../messages.ts";
import { type Place, useRoute } from "../route.ts";

const NAMESPACES_MAX = 20;
const OBJECTS_MAX = 5;
const EVERY_MS = 15_000;

type Path = readonly string[];

/** Something that needs a person, and the view that shows it. */
export interface Concern extends Place {
  readonly title: string;
  readonly text: string;
}

export function useInnerTrouble(): Live<Scan<Concern>> {
  const { namespace } = useRoute();
  return useLive([namespace], (signal) => survey(namespace, signal), { everyMs: EVERY_MS });
}

async function survey(outer: Path, signal: AbortSignal): Promise<Scan<Concern>> {
  const items: Concern[] = [];
  const paths = [outer];
  let isComplete = true;
  for (const namespace of paths) {
    try {
      if (namespace !== outer) {
        const found = await check(namespace, signal);
        items.push(...found.items);
        isComplete &&= found.isComplete;
      }
      const inner = await new Client(namespace).get<Page<{ readonly name: string }>>(
        "/namespaces",
        { limit: NAMESPACES_MAX + 1 },
        signal,
      );
      for (const { name } of inner.items)
        if (paths.length > NAMESPACES_MAX) isComplete = false;
        else paths.push([...namespace, name]);
    } catch (error) {
      // A user may have access to only some namespaces.
      if (Problem.of(error).status !== 403) throw error;
      isComplete = false;
    }
  }
  return { items, isComplete };
}

async function check(namespace: Path, signal: AbortSignal): Promise<Scan<Concern>> {
  const client = new Client(namespace);
  const [objects, waits] = await Promise.all([
    client.get<Page<AnyObject>>("/objects", { trouble: true, limit: OBJECTS_MAX }, signal),
    client.get<WaitGraph>("/waits", {}, signal),
  ]);
  const concern = (page: string, name: string | undefined, text: string): Concern => {
    return { namespace, page, name, title: name ?? "Deadlock", text };
  };
  return {
    items: [
      ...objects.items.map(({ kind, name, trouble = "" }) => concern(kind, name, trouble)),
      ...waits.deadlocks.map(({ summary }) => concern("waits", undefined, summary)),
    ],
    isComplete: objects.next === undefined && !waits.truncated,
  };
}
