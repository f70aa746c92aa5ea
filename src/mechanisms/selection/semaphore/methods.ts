/** The methods of the semaphore in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { semaphoreDescriptor } from "./descriptor.ts";

export const semaphoreApi: Api = { descriptor: semaphoreDescriptor, methods: {} };
