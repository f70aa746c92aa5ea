/** The methods of the once in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { onceDescriptor } from "./descriptor.ts";

export const onceApi: Api = { descriptor: onceDescriptor, methods: {} };
