/** The public types of `q.waitingRoom`. */
export type {
  PlaceInLine,
  PlaceInside,
  WaitingRoomExplanation,
  WaitingRoomHandle,
  WaitingRoomOptions,
} from "./waiting-room.ts";
