/** The methods of the two phase in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { twoPhaseDescriptor } from "./descriptor.ts";

export const twoPhaseApi: Api = { descriptor: twoPhaseDescriptor, methods: {} };
