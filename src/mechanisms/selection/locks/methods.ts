/** The methods of the locks in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { locksDescriptor } from "./descriptor.ts";

export const locksApi: Api = { descriptor: locksDescriptor, methods: {} };
