/** Describes the waiting room for the docs, the CLI and `explain`. */
import { changeResult, type Descriptor, readMethod, writeMethod } from "../../kit/descriptor.ts";
import { flag, integer, json, withHelp, oneOf, optional, shape, text } from "../../kit/schema.ts";
import { WAITING_ROOM, waitingRoom } from "./waiting-room.ts";

const place = shape({
  ok: flag,
  expiresAt: optional(json),
  reason: optional(oneOf("waiting")),
  why: optional(text),
  position: optional(integer),
  etaMs: optional(integer),
  retryAfterMs: optional(integer),
});

export const waitingRoomDescriptor: Descriptor = {
  ...WAITING_ROOM,
  mechanism: "selection",
  createdBy: ["enter"],
  layer: "commitment",
  summary: "Admits visitors in order, with a rate limit and a capacity",
  answers: {
    who: "visitors with an id, through any process",
    shape: "centralised: one line in the backend",
    what: "whether a visitor may enter now, and if not, how many are ahead",
    how: "each visitor gets a ticket, and a token bucket admits the lowest one while there is space",
    failure: "nothing changes, because places belong to visitors and end at deadlines",
    speed: "one round trip for all callers of a process; most polls write nothing",
  },
  guarantee:
    "visitors are admitted in the order of arrival, no faster than the rate, and never into a full room",
  failureModes: [
    "a visitor who is done but does not leave blocks a place until stayMs is over",
    "a visitor who stops polling just before their turn blocks a place for up to 1.5 times awayMs",
    "a client that can invent ids can fill the line: use account ids or signed cookies",
    "if the backend runs but your own servers are down for longer than awayMs, waiting visitors lose their places",
  ],
  layout: [
    "waiting-room/<name>/: options in force, counts, token bucket",
    "waiting-room/<name>/v/<visitor>: the place of a visitor",
    "waiting-room/<name>/w/<ticket>: the line",
    "waiting-room/<name>/i/<deadline>/<ticket>: the places inside",
  ],
  options: shape({
    admit: withHelp("how fast visitors are admitted, such as 200/min", text),
    inside: withHelp("how many visitors may be inside at a time", integer),
    stayMs: withHelp("how long a visitor may stay (default: 10 minutes)", optional(integer)),
    awayMs: withHelp(
      "how long a waiting visitor may go without polling (default: 2 minutes)",
      optional(integer),
    ),
  }),
  methods: {
    enter: writeMethod(
      "enter, or get a place in the line",
      place,
      { visitor: text },
      {
        positional: ["visitor"],
        needs: ["admit", "inside"],
        cost: "1 round trip; 1 flush if something changes",
      },
    ),
    leave: writeMethod(
      "free the place of a visitor",
      changeResult,
      { visitor: text },
      { positional: ["visitor"] },
    ),
    watch: readMethod(
      "follow how many wait and how many are inside",
      shape({
        waiting: integer,
        admitted: integer,
        capacity: integer,
        admit: text,
        etaMs: integer,
      }),
      {},
      { streams: true, cost: "1 round trip a second" },
    ),
  },
  examples: ["concert enter ann --admit 200/min --inside 500", "concert leave ann"],
  handle: waitingRoom,
  inspectOptions: { admit: "1/s", inside: 1 },
};
