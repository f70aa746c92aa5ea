/** The methods of the saga in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { sagaDescriptor } from "./descriptor.ts";

export const sagaApi: Api = { descriptor: sagaDescriptor, methods: {} };
