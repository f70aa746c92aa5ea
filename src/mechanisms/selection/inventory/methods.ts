/** The methods of the inventory in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { inventoryDescriptor } from "./descriptor.ts";

export const inventoryApi: Api = { descriptor: inventoryDescriptor, methods: {} };
