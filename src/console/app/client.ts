/**
 * The console's client of the protocol. Nothing else in the application uses the network.
 *
 * Invariants:
 * - I1 Every URL is below the page's own path, whatever prefix a proxy has added.
 * - I2 A client belongs to one namespace. An action that is under way stays there, even if the user
 *   moves on.
 * - I3 The bearer token lasts as long as the tab, and is sent only in the Authorization header.
 */
import type { Page, Result } from "./messages.ts";

export const BASE = `${location.origin}${location.pathname.replace(/\/?$/, "/")}v1`;
const TOKEN = `quorate-token ${BASE}`;
/** How long a read or a one-click action waits for its response. */
export const TIMEOUT_MS = 30_000;

type Query = Readonly<Record<string, string | number | boolean | undefined>>;

/** An error of the protocol or of the network. `status` is 0 if there was no response. */
export class Problem extends Error {
  readonly status: number;
  readonly code: string | undefined;
  readonly isDefinite: boolean;
  readonly remedy: string | undefined;

  constructor(status: number, body: Readonly<Record<string, string | undefined>>) {
    const { object, detail = `The server responded with status ${status}.` } = body;
    super(object === undefined ? detail : `${object}: ${detail}.`);
    this.status = status;
    this.code = body["code"];
    this.isDefinite = body["outcome"] === "definite";
    this.remedy = body["remedy"];
  }

  static of(error: unknown): Problem {
    return error instanceof Problem ? error : new Problem(0, { detail: String(error) });
  }
}

/** Sends the event `refused` when the server wants a sign-in, and `changed` after an action. */
export const news = new EventTarget();

export function hasToken(): boolean {
  return sessionStorage.getItem(TOKEN) !== null;
}

export function setToken(token: string | undefined): void {
  if (token === undefined) sessionStorage.removeItem(TOKEN);
  else sessionStorage.setItem(TOKEN, token);
}

export class Client {
  readonly namespace: readonly string[];

  constructor(namespace: readonly string[]) {
    this.namespace = namespace;
  }

  async get<T>(path: string, query: Query, signal: AbortSignal): Promise<T> {
    return (await this.#send(path, query, { signal: withTimeout(signal) })).json();
  }

  /** Calls a method that only reads. */
  read<T = Result>(path: string, body: object, signal: AbortSignal): Promise<T> {
    return this.post(path, body, withTimeout(signal));
  }

  async post<T = Result>(
    path: string,
    body: object,
    signal?: AbortSignal,
    headers = {},
  ): Promise<T> {
    const request = { method: "POST", headers, body: JSON.stringify(body), signal: signal ?? null };
    return (await this.#send(path, {}, request)).json();
  }

  async #send(path: string, query: Query, request: RequestInit): Promise<Response> {
    const parameters = new URLSearchParams(this.namespace.map((part) => ["namespace", part]));
    for (const [name, value] of Object.entries(query))
      if (value !== undefined && value !== "") parameters.set(name, String(value));
    const headers = new Headers(request.headers);
    if (request.body) headers.set("content-type", "application/json");
    // The server then also logs the methods that programs call all the time, such as `add`.
    if (request.body) headers.set("quorate-console", "1");
    if (hasToken()) headers.set("authorization", `Bearer ${sessionStorage.getItem(TOKEN)}`);
    // This cookie tells the server that the request comes from its own console. The origin check
    // needs it when the browser omits Sec-Fetch-Site (plain HTTP) and a proxy rewrites Host.
    document.cookie = `quorate-origin=${location.origin}; Path=${new URL(BASE).pathname}; SameSite=Strict`;
    const response = await fetch(`${BASE}${path}?${parameters}`, { ...request, headers }).catch(
      ({ name }: Error) => {
        const isStopped = name === "AbortError";
        const detail = isStopped ? "You have stopped waiting." : "The server does not respond.";
        throw new Problem(0, { detail });
      },
    );
    if (response.ok) return response;
    if (response.status === 401) news.dispatchEvent(new Event("refused"));
    throw new Problem(response.status, await response.json().catch(() => ({})));
  }
}

function withTimeout(signal: AbortSignal): AbortSignal {
  return AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]);
}

export interface Scan<T> {
  readonly items: readonly T[];
  /** False if the listing has more items than the scan has read. */
  readonly isComplete: boolean;
}

/** Reads pages until it has `wanted` items, or has read `pages` pages. */
export async function scan<T>(
  read: (after: string | undefined) => Promise<Page<T>>,
  { wanted, pages }: { readonly wanted: number; readonly pages: number },
): Promise<Scan<T>> {
  const items: T[] = [];
  let after: string | undefined;
  do {
    const page = await read(after);
    items.push(...page.items);
    after = page.next;
  } while (after !== undefined && items.length < wanted && --pages > 0);
  return {
    items: items.slice(0, wanted),
    isComplete: after === undefined && items.length <= wanted,
  };
}
