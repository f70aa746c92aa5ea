/** The methods of the waiting room in the protocol and the CLI. */
import * as z from "zod";
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { ID_LENGTH_MAX, YEAR_MS } from "../../kit/values/arguments.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, explains, stream, type Target, write } from "../../kit/methods/method.ts";
import { objectOf } from "../../kit/object/object.ts";
import type { Rate } from "../../kit/values/rate.ts";
import { waitingRoomDescriptor } from "./descriptor.ts";
import {
  WAITING_ROOM,
  waitingRoom,
  type WaitingRoomExplanation,
  type WaitingRoomHandle,
} from "./waiting-room.ts";

const visitor = is.word.max(ID_LENGTH_MAX).describe("the id of the visitor");
const admit = is.word.describe("how fast visitors are admitted, such as 200/min");
const capacity = is.positive.describe("how many visitors may be inside at a time");
const periodMs = is.positive.max(YEAR_MS).optional();

/** Only `enter` stores its options, so any options serve for the other calls. */
const handle = (at: Target): WaitingRoomHandle =>
  waitingRoom(at, at.name, { admit: "1/s", inside: 1 });

export const waitingRoomApi: Api = {
  descriptor: waitingRoomDescriptor,
  explanation: explains<WaitingRoomExplanation>()(
    is.object({
      ...is.explanation,
      waiting: z.int().describe("the length of the line"),
      admitted: z.int().describe("how many visitors are inside"),
      capacity,
      admit,
      etaMs: z.number().describe("the estimated wait of the last visitor"),
      unreadable: is.count.optional().describe("how many unreadable places were set aside"),
    }),
  ),
  methods: {
    enter: write({
      summary: "enter, or get a place in the line",
      cost: "1 round trip; 1 flush if something changes",
      positional: ["visitor"],
      creates: true,
      idempotent: true,
      input: {
        visitor,
        admit,
        inside: capacity,
        stayMs: periodMs.describe("how long a visitor may stay; default 10 minutes"),
        awayMs: periodMs.describe(
          "how long a waiting visitor may go without asking; default 2 minutes",
        ),
      },
      result: z.union([
        is.ok({ expiresAt: is.instant }),
        is.refused(["waiting"], {
          position: z.int().describe("the place in the line, starting at 1"),
          etaMs: z.number().describe("the estimated wait"),
          retryAfterMs: is.durationMs.describe("when to ask again"),
        }),
      ]),
      isStored: async (at, { visitor }) => {
        const room = objectOf(at, WAITING_ROOM, at.name);
        const { kv } = await room.read((room.prefix + utf8(`v/${visitor}`)) as Bytes, at.options);
        return kv !== undefined;
      },
      call: (at, { visitor, admit, ...options }) =>
        waitingRoom(at, at.name, { ...options, admit: admit as Rate }).enter(visitor, at.options),
    }),
    leave: write({
      summary: "free the place of a visitor",
      positional: ["visitor"],
      idempotent: true,
      input: { visitor },
      result: z.union([is.ok(), is.refused(["not-found"])]),
      call: (at, { visitor }) => handle(at).leave(visitor, at.options),
    }),
  },
  streams: {
    watch: stream({
      summary: "follow how many wait and how many are inside",
      cost: "1 round trip a second",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
};
