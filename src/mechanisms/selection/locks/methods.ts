/** The methods of `q.locks` in the protocol and the CLI. A request names one lock, and `with` the others. */
import * as z from "zod";
import * as is from "../../kit/methods/method-schemas.ts";
import type { Api } from "../../kit/methods/method.ts";
import { NAMES_MAX } from "../contention/contenders.ts";
import { leaseMethods, sessionMethods } from "../contention/methods.ts";
import { locksDescriptor } from "./descriptor.ts";
import { locks } from "./locks.ts";

const others = z.array(is.word).max(NAMES_MAX - 1);

export const locksApi: Api = {
  descriptor: locksDescriptor,
  methods: leaseMethods({
    summary: "hold all of them until a deadline",
    input: {},
    named: { with: others.describe("the names of the other locks") },
    lease: (at, { label, slowMs, ...named }, options) =>
      locks(at, [at.name, ...named.with], { label, slowMs }).lease(options),
    handle: (at, named) => locks(at, [at.name, ...named.with]),
  }),
  sdkOnly: sessionMethods("2 watches for each name and 1 round trip"),
};
