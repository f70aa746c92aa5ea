/** The methods of the election in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { electionDescriptor } from "./descriptor.ts";

export const electionApi: Api = { descriptor: electionDescriptor, methods: {} };
