/** The methods of the limit in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { limitDescriptor } from "./descriptor.ts";

export const limitApi: Api = { descriptor: limitDescriptor, methods: {} };
