/**
 * Times a Quorate data structure and its competitor alternately, and prints the ns per operation
 * for each round. The arguments are the index into `PAIRS`, the number of rounds and the ms per
 * round.
 */
import { must } from "../../src/base/assert.ts";
import { KEYS, PAIRS, type Operation } from "../structure-pairs.ts";

const BATCH = 200;
const [index = 0, rounds = 1, roundMs = 100] = process.argv.slice(2).map(Number);
// The JSON round trip flattens the strings, so that they resemble keys parsed from a request.
const keys = JSON.parse(
  JSON.stringify(Array.from({ length: KEYS }, (_, at) => `tenant-${at % 97}/user-${at}`)),
) as string[];

async function measure(operation: Operation): Promise<number> {
  const began = performance.now();
  let done = 0;
  while (performance.now() - began < roundMs) {
    for (const end = done + BATCH; done < end; done++) {
      const result = operation(keys[done % KEYS] as string, done % KEYS);
      if (result instanceof Promise) await result;
    }
  }
  return ((performance.now() - began) * 1e6) / done;
}

const operations = await must(PAIRS[index], "the runner passes a valid pair index").create();
const sides = operations.map((operation) => ({ operation, times: [] as number[] }));
for (const { operation } of sides) await measure(operation);
for (let round = 0; round < rounds; round++)
  for (const { operation, times } of sides) times.push(await measure(operation));
console.log(JSON.stringify(sides.map(({ times }) => times)));
