/** Runs one simulation of crash.test.ts through all of its power cuts. */
import { World } from "./simulation.ts";

const CYCLES = 50;

export interface Cuts {
  readonly crashes: number;
  readonly acknowledgements: number;
}

/**
 * Runs the simulation for `seed` and throws if data is lost. If `honest` is false, the disk ignores
 * O_DSYNC.
 */
export async function powerCuts(seed: number, honest: boolean): Promise<Cuts> {
  const world = new World({ seed, honest });
  try {
    for (let cycle = 0; cycle < CYCLES; cycle++) await world.cycle();
  } catch (error) {
    throw new Error(`seed ${seed}, power cut ${world.crashes}: QUORATE_SEED=${seed}`, {
      cause: error,
    });
  }
  const { crashes, acknowledgements } = world;
  return { crashes, acknowledgements };
}
