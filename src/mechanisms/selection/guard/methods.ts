/** The methods of the guard in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { guardDescriptor } from "./descriptor.ts";

export const guardApi: Api = { descriptor: guardDescriptor, methods: {} };
