/**
 * `q.locks` has no methods in the protocol and the CLI. A request names one object, and a lease is
 * one key with one deadline. A client can lease several locks in the order of their names instead.
 */
import type { Api } from "../../kit/method.ts";
import { sessionMethods } from "../contention/methods.ts";
import { locksDescriptor } from "./descriptor.ts";

export const locksApi: Api = {
  descriptor: locksDescriptor,
  methods: {},
  sdkOnly: sessionMethods("1 round trip more for each name at most"),
};
