/** The methods of the queue in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { queueDescriptor } from "./descriptor.ts";

export const queueApi: Api = { descriptor: queueDescriptor, methods: {} };
