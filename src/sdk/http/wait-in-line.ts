/** Puts a waiting room in front of HTTP handlers, independently of any framework. */
import { QuorateError } from "../../base/errors.ts";
import type {
  PlaceInLine,
  WaitingRoomHandle,
} from "../../mechanisms/selection/waiting-room/waiting-room.ts";
import { isOutage, problem, type HttpResponse } from "./idempotency.ts";

type Visitor = string | number | undefined;

export interface WaitInLineOptions<R> {
  /**
   * Returns the visitor's id. Use an id that clients cannot forge, such as an account id or a
   * signed cookie.
   */
  readonly visitor: (request: R) => Visitor | Promise<Visitor>;
  /**
   * Renders the HTML page for waiting visitors. Browsers reload the page automatically. By default,
   * waiting visitors get JSON.
   */
  readonly page?: ((place: PlaceInLine) => string) | undefined;
}

const OUTAGE_RETRY_MS = 5_000;

/**
 * Returns the response for a visitor who must wait, or undefined if the visitor is admitted. Throws
 * INVALID if the visitor id is missing.
 */
export async function waitingResponse<R>(
  room: WaitingRoomHandle,
  { visitor, page }: WaitInLineOptions<R>,
  request: R,
): Promise<HttpResponse | undefined> {
  const id = await visitor(request);
  const place = await room
    .enter(Number.isFinite(id) ? String(id) : (id as string))
    .catch((error: unknown) => {
      if (isOutage(error) || (QuorateError.is(error) && error.outcome === "indefinite"))
        return undefined;
      throw error;
    });
  if (place === undefined) {
    const title = "The waiting room is unavailable";
    return problem(
      503,
      "waiting-room-unavailable",
      title,
      "Try again in a few seconds.",
      retryHeaders(OUTAGE_RETRY_MS),
    );
  }
  if (place.ok) return undefined;
  const { why, position, etaMs, retryAfterMs } = place;
  const headers = retryHeaders(retryAfterMs);
  // Use 429, because load balancers stop routing to a server that sends many 503 responses.
  if (page === undefined)
    return problem(429, "waiting", "Please wait", why, headers, { position, etaMs, retryAfterMs });
  return {
    status: 429,
    headers: [["content-type", "text/html; charset=utf-8"], ...headers],
    body: new TextEncoder().encode(page(place)),
  };
}

function retryHeaders(afterMs: number): HttpResponse["headers"] {
  const seconds = String(Math.ceil(afterMs / 1_000));
  return [
    ["retry-after", seconds],
    ["refresh", seconds],
    ["cache-control", "no-store"],
  ];
}
