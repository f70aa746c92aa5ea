/** The methods of the rwlock in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { rwlockDescriptor } from "./descriptor.ts";

export const rwlockApi: Api = { descriptor: rwlockDescriptor, methods: {} };
