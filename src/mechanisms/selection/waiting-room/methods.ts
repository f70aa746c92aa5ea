/** The methods of the waiting room in the protocol and the CLI. */
import type { Api } from "../../kit/method.ts";
import { waitingRoomDescriptor } from "./descriptor.ts";

export const waitingRoomApi: Api = { descriptor: waitingRoomDescriptor, methods: {} };
