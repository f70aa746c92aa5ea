/**
 * Turns a listing into pages, for methods that return a list.
 *
 * Invariants:
 * - I1 A page has at most `PAGE_BYTES` of JSON, or else a single item.
 * - I2 A long value in an item is cut. The method that gets one item returns it in full.
 * - I3 `next` is absent only if the listing has ended.
 */
import * as z from "zod";
import { utf8 } from "../../../base/bytes.ts";
import { classOf } from "../../../contract/json-data.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { object, ok } from "./method-schemas.ts";

const PAGE_BYTES = 150_000;
const VALUE_LENGTH = 1_000;
/** The default `limit` of a page. */
export const PAGE_ITEMS = 100;
/** `scanPage` stops after it has passed over this many items, or has read this much JSON. */
const SKIPPED_MAX = 512;
const SCANNED_LENGTH_MAX = 1_000_000;
/** `scanPage` also stops after this time, but only once it has skipped `SKIPPED_MIN` items. */
const SCAN_MS = 150;
const SKIPPED_MIN = 32;
/** A caller passes these fields to other methods, so they are never cut. */
const IDENTIFIERS: ReadonlySet<string> = new Set(["id", "key", "name", "cursor"]);

/** The input fields of every method that returns a page. */
export const paging: {
  readonly limit: z.ZodOptional<z.ZodNumber>;
  readonly after: z.ZodOptional<z.ZodString>;
} = {
  limit: z
    .int()
    .min(1)
    .max(1_000)
    .optional()
    .describe(`at most this many items; default ${PAGE_ITEMS}`),
  after: z
    .string()
    .max(32_768)
    .optional()
    .describe("continue after this cursor: `next` of the last page"),
};

/** Like `paging`, for a listing whose cursors are whole numbers, such as revisions. */
export const numberPaging: typeof paging = {
  ...paging,
  after: z
    .string()
    .max(17)
    .regex(/^-?\d{1,16}$/, "expected `next` of the last page")
    .optional()
    .describe(paging.after.description ?? ""),
};

export interface Page<T> {
  readonly ok: true;
  readonly items: readonly T[];
  readonly next?: string | undefined;
}

/** The result schema of a page whose items have these fields. */
export function pageOf<Shape extends z.ZodRawShape>(
  fields: Shape,
): z.ZodType<Page<z.output<z.ZodObject<Shape>>>> {
  const cut = z.array(z.string()).optional().describe("the fields that were too long to list");
  const items = z.array(object({ ...fields, cut }));
  return ok({ items, next: z.string().optional() }) as z.ZodType as never;
}

/** Reads one page from a listing, and ends the listing. */
export async function page<T extends { readonly cursor: string }>(
  listing: AsyncIterable<T>,
  limit: number = PAGE_ITEMS,
): Promise<Page<Omit<T, "cursor">>> {
  const items: Omit<T, "cursor">[] = [];
  let bytes = 0;
  let next: string | undefined;
  for await (const { cursor, ...whole } of listing) {
    const item = shorten(whole);
    bytes += utf8(JSON.stringify(item)).length;
    if (items.length === limit || (bytes > PAGE_BYTES && items.length > 0))
      return { ok: true, items, next };
    items.push(item);
    next = cursor;
  }
  return { ok: true, items };
}

/**
 * Like `page`, for a listing whose items may be large, or of which only some are wanted. It reads a
 * bounded part of the listing, so a page can be short or empty and still have a `next`.
 */
export async function scanPage<T extends { readonly cursor: string }>(
  { commitment: { clock } }: OnCommitment,
  listing: AsyncIterable<T>,
  limit: number | undefined,
  isWanted: (item: T) => boolean,
): Promise<Page<Omit<T, "cursor">>> {
  const endsAt = clock.monotonicMs() + SCAN_MS;
  let stoppedAt: string | undefined;
  async function* wanted(): AsyncGenerator<T, void> {
    let [skipped, length] = [0, 0];
    for await (const item of listing) {
      if (isWanted(item)) yield item;
      else skipped++;
      length += JSON.stringify(item).length;
      const hasTime = skipped < SKIPPED_MIN || clock.monotonicMs() < endsAt;
      if (hasTime && skipped < SKIPPED_MAX && length < SCANNED_LENGTH_MAX) continue;
      stoppedAt = item.cursor;
      return;
    }
  }
  const found = await page(wanted(), limit);
  return stoppedAt === undefined ? found : { ...found, next: stoppedAt };
}

/** Cuts the long fields of an item, and names them in `cut`. */
function shorten<T extends object>(item: T): T {
  const cut: string[] = [];
  const fields = Object.entries(item).map(([name, value]: [string, unknown]) => {
    if (IDENTIFIERS.has(name) || (JSON.stringify(value) ?? "").length <= VALUE_LENGTH)
      return [name, value];
    cut.push(name);
    return [name, cutValue(value, { left: VALUE_LENGTH })];
  });
  return cut.length === 0 ? item : ({ ...Object.fromEntries(fields), cut } as T);
}

/** Keeps the start of a value with its structure, so that schemas and `redact` still apply. */
function cutValue(value: unknown, budget: { left: number }, depth = 0): unknown {
  budget.left -= 8;
  if (typeof value === "string") {
    const kept = value.slice(0, Math.max(100, budget.left));
    budget.left -= kept.length;
    return kept.length < value.length ? `${kept}…` : value;
  }
  if (typeof value !== "object" || value === null || classOf(value) === "Date") return value;
  if (depth > 8) return "…";
  const kept: [string, unknown][] = [];
  for (const [name, each] of Object.entries(value)) {
    // A small object keeps all its fields, because its schema may require them.
    // Nested objects may exceed the budget by about `VALUE_LENGTH`, so that a deep value stays short.
    const isSmall = kept.length < 12 && (depth <= 1 || budget.left > -VALUE_LENGTH);
    if (budget.left <= 0 && (Array.isArray(value) || !isSmall)) break;
    budget.left -= name.length;
    kept.push([name.slice(0, 100), cutValue(each, budget, depth + 1)]);
  }
  return Array.isArray(value) ? kept.map(([, each]) => each) : Object.fromEntries(kept);
}
