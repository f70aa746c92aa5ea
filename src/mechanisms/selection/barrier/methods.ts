/** The methods of the barrier in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { barrierDescriptor } from "./descriptor.ts";

export const barrierApi: Api = { descriptor: barrierDescriptor, methods: {} };
