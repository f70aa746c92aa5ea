/**
 * The hand-written inventory that `--unsafe` uses. It makes the same checks, but reads and writes
 * in separate steps.
 */
import type { Quorate } from "quorate";

/**
 * Each seat's key stores the time until which the seat is taken. A hold's id consists of its
 * deadline and its seats.
 */
export function readThenWrite({ kv }: Quorate, holdMs: number) {
  const write = (units: readonly string[], until: number): Promise<unknown> =>
    Promise.all(units.map((unit) => kv.put(`seats/${unit}`, String(until))));
  const end = async (id: string, until: number) => {
    const [deadline, ...units] = id.split(" ");
    if (Number(deadline) <= Date.now()) return { ok: false } as const;
    await write(units, until);
    return { ok: true, units } as const;
  };
  return {
    async hold(units: readonly string[]) {
      const found = await Promise.all(units.map((unit) => kv.get(`seats/${unit}`)));
      const taken = units.filter((_, at) => Number(found[at]?.value) > Date.now());
      if (taken.length > 0) return { ok: false, taken };
      const deadline = Date.now() + holdMs;
      await write(units, deadline);
      return { ok: true, id: [deadline, ...units].join(" "), expiresAt: new Date(deadline) };
    },
    confirm: (id: string) => end(id, Infinity),
    void: (id: string) => end(id, 0),
  };
}
