/** The methods of the outbox in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { outboxDescriptor } from "./descriptor.ts";

export const outboxApi: Api = { descriptor: outboxDescriptor, methods: {} };
