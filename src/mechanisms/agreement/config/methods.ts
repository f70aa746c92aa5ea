/** The methods of the config in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { configDescriptor } from "./descriptor.ts";

export const configApi: Api = { descriptor: configDescriptor, methods: {} };
