/** The methods of the counter in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { counterDescriptor } from "./descriptor.ts";

export const counterApi: Api = { descriptor: counterDescriptor, methods: {} };
