/** The methods of the schedule in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { scheduleDescriptor } from "./descriptor.ts";

export const scheduleApi: Api = { descriptor: scheduleDescriptor, methods: {} };
