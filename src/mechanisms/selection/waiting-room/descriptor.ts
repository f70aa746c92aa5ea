/** The waiting room as data: for docs, the command line and `explain`. */
import { changed, type Descriptor, reads, writes } from "../../kit/descriptor.ts";
import { flag, integer, json, means, oneOf, optional, shape, text } from "../../kit/schema.ts";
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
  layer: "commitment",
  summary: "Admits visitors in order, at a rate, and only so many at a time",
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
    "a visitor who walks away just before the turn blocks a place for up to 1.5 times awayMs",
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
    admit: means("how fast visitors are admitted, such as 200/min", text),
    inside: means("how many may be inside at a time", integer),
    stayMs: means("how long a visitor may stay (default: 10 minutes)", optional(integer)),
    awayMs: means(
      "how long a waiting visitor may be silent (default: 2 minutes)",
      optional(integer),
    ),
  }),
  methods: {
    enter: writes(
      "enter, or get a place in the line",
      place,
      { visitor: text },
      {
        positional: ["visitor"],
        needs: ["admit", "inside"],
        cost: "1 round trip; 1 flush if something changes",
      },
    ),
    leave: writes(
      "free the place of a visitor",
      changed,
      { visitor: text },
      { positional: ["visitor"] },
    ),
    watch: reads(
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
  looking: { admit: "1/s", inside: 1 },
};
