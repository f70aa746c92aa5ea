/** Describes the waiting room for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { WAITING_ROOM, waitingRoom } from "./waiting-room.ts";

export const waitingRoomDescriptor: Descriptor = {
  ...WAITING_ROOM,
  mechanism: "selection",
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
  examples: ["concert enter ann --admit 200/min --inside 500", "concert leave ann"],
  handle: waitingRoom,
  inspectOptions: { admit: "1/s", inside: 1 },
};
