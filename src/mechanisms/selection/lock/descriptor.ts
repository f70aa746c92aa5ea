/** Describes the lock for the docs, the CLI and `explain`. */
import { type Descriptor, writeMethod, streamMethod } from "../../kit/descriptor.ts";
import { flag, integer, json, number, optional, shape, text } from "../../kit/schema.ts";
import { acquireMethods, LOCK_ANSWERS, HOLDER_FAILURES } from "../contention/descriptor.ts";
import { lock, LOCK } from "./lock.ts";

const lease = shape({ id: text, token: integer, expiresAt: json });

export const lockDescriptor: Descriptor = {
  ...LOCK,
  mechanism: "selection",
  layer: "commitment",
  session: true,
  summary: "One holder at a time, in arrival order",
  answers: {
    ...LOCK_ANSWERS,
    what: "which process may act",
    how: "the contender with the lowest create revision is the holder; each one waits for the one before it. With priority, and after handover, a stored grant names the holder",
    speed:
      "one round trip and one shared flush if the lock is free; a waiter takes over without a round trip",
  },
  guarantee: "at most one holder by the backend's order; tokens grow with every holder",
  failureModes: HOLDER_FAILURES,
  layout: [
    "lock/<name>/<lease in hex>[-<n>]",
    'value: JSON {"layout":1,"service","host","pid","label","since","priority","revocable","revoked","bell"}',
    "lock/<name>/policy/grant, while a grant names the holder",
    'value: JSON {"layout":1,"key","created","since","token"}',
    "selection/waits/<held key>/<place>, for waiters that hold another lock",
  ],
  options: shape({ label: optional(text), etcdName: optional(flag) }),
  methods: {
    ...acquireMethods(
      shape({
        priority: optional(integer),
        revocable: optional(flag),
      }),
      "2 watches",
    ),
    revoke: writeMethod("ask the holder to release it", shape({}), { reason: text }),
    lease: writeMethod("hold it until a deadline, without a session", lease, { ttlMs: number }),
    extendLease: writeMethod(
      "move the deadline of a lease",
      shape({ expiresAt: json }),
      { id: text, ttlMs: number },
      { positional: ["id", "ttlMs"] },
    ),
    releaseLease: writeMethod("end a lease", shape({}), { id: text }, { positional: ["id"] }),
    watch: streamMethod("show the holder and waiters, then each change"),
  },
  handle: lock,
  inspectOptions: {},
};
