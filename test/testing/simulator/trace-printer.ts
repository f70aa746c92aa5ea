/** Runs the workload and prints its trace hash. The first argument holds the options as JSON. */
import { simulate, type SimulateOptions } from "../../../src/testing/index.ts";
import { workload } from "../../../src/testing/workload.ts";

const options = JSON.parse(process.argv[2] ?? "{}") as SimulateOptions;
console.log((await simulate(options, workload)).trace);
