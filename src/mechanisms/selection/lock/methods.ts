/** The methods of the lock in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { lockDescriptor } from "./descriptor.ts";

export const lockApi: Api = { descriptor: lockDescriptor, methods: {} };
