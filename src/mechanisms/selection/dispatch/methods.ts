/** The methods of the dispatch in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { dispatchDescriptor } from "./descriptor.ts";

export const dispatchApi: Api = { descriptor: dispatchDescriptor, methods: {} };
