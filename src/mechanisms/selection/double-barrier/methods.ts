/** The methods of the double barrier in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { doubleBarrierDescriptor } from "./descriptor.ts";

export const doubleBarrierApi: Api = { descriptor: doubleBarrierDescriptor, methods: {} };
