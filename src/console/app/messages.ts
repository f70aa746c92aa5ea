/** The messages of the protocol, as the console reads them. */
import type { Explanation } from "../../mechanisms/kit/methods/explanation.ts";
import type { Method as Described } from "../../mechanisms/kit/methods/method.ts";

/** The JSON form of a type of the SDK. */
export type Wire<T> = unknown extends T
  ? unknown
  : T extends Date
    ? string
    : { readonly [K in keyof T]: Wire<T[K]> };

export type AnyObject = Wire<Explanation>;

export interface Result {
  readonly ok: boolean;
  readonly why?: string;
  readonly [field: string]: unknown;
}

export interface Page<T> {
  readonly items: readonly T[];
  readonly next?: string | undefined;
}

/** The part of JSON Schema that the console uses. */
export interface Schema {
  readonly type?: string;
  readonly format?: string;
  readonly description?: string;
  readonly enum?: readonly (string | number)[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly anyOf?: readonly Schema[];
  readonly required?: readonly string[];
}

export interface Method extends Omit<Described, "input" | "result" | "call"> {
  readonly name: string;
  readonly input: Schema;
  readonly result: Schema;
}

export interface Primitive {
  readonly kind: string;
  readonly summary: string;
  readonly guarantee: string;
  readonly failureModes: readonly string[];
  readonly methods: readonly Method[];
}

export interface About {
  readonly backend: string;
  readonly guarantee: Readonly<Record<string, string>>;
  readonly access: "read" | "write";
  readonly redact: readonly string[];
  readonly hasMeshes?: true;
  /** The kinds that have objects of their own. */
  readonly primitives: readonly Primitive[];
}

/** The result of `GET /v1`. */
export interface Description extends Omit<About, "primitives"> {
  readonly primitives: readonly (Omit<Primitive, "methods"> & {
    readonly explains: boolean;
    readonly methods: Readonly<Record<string, Omit<Method, "name">>>;
  })[];
}

/** These kinds need a person most often, so they come first. */
const MAIN_KINDS: readonly string[] = ["queue", "outbox", "saga", "topic", "schedule", "lock"];

export function aboutOf(description: Description): About {
  const rank = (kind: string): number => [...MAIN_KINDS, kind].indexOf(kind);
  const primitives = description.primitives
    .filter(({ explains }) => explains)
    .map(({ methods, ...primitive }) => ({
      ...primitive,
      methods: Object.entries(methods).map(([name, method]) => ({ ...method, name })),
    }))
    .sort((a, b) => rank(a.kind) - rank(b.kind) || a.kind.localeCompare(b.kind));
  return { ...description, primitives };
}
