/**
 * The address of a view. All of it is in the URL's fragment, so that every view has a link and the
 * server needs to serve only one page.
 *
 * Invariants:
 * - I1 A name is always a query parameter, never a part of the path.
 * - I2 Every link starts with `#/`, so no stored value can make a link that leaves the console.
 */
import { useSyncExternalStore } from "react";

const FIELDS = [
  "name",
  "id",
  "view",
  "from",
  "state",
  "search",
  "error",
  "tenant",
  "step",
  "sort",
] as const;

export type Place = { readonly [Field in (typeof FIELDS)[number]]?: string | undefined } & {
  /** A kind of primitive, `search`, `waits`, `store` or `meshes`. Empty for the overview. */
  readonly page: string;
  /** Default: the namespace of the current view. */
  readonly namespace?: readonly string[];
};

export type Route = Place & { readonly namespace: readonly string[] };

function currentRoute(): Route {
  const [, page = "", query = ""] = /^#\/([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  const given = new URLSearchParams(query);
  const fields = FIELDS.map((field) => [field, given.get(field) ?? undefined]);
  return { ...Object.fromEntries(fields), page, namespace: given.getAll("namespace") };
}

export function linkTo(place: Place): string {
  const { page, namespace = currentRoute().namespace } = place;
  const query = new URLSearchParams(namespace.map((part) => ["namespace", part]));
  for (const field of FIELDS) if (place[field]) query.set(field, place[field]);
  return `#/${page}${query.size === 0 ? "" : `?${String(query).replaceAll("%2F", "/")}`}`;
}

/** Shows another view. With `replace`, the back button skips the current one. */
export function go(place: Place, how: "push" | "replace" = "push"): void {
  history[`${how}State`](null, "", linkTo(place));
  // The browser would report the change later, which is too late for a controlled input.
  dispatchEvent(new Event("hashchange"));
}

function subscribe(changed: () => void): () => void {
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}

export function useRoute(): Route {
  useSyncExternalStore(subscribe, () => location.hash);
  return currentRoute();
}
