/** Lets the compiler check the payload of each child in a flow against the child's own queue. */
import type { StandardSchema } from "../../kit/values/standard-schema.ts";
import type { ChildJob } from "./producer.ts";

/**
 * The type that the list of children `Given` must have. `Parent` is the payload type of their parent.
 * The first branch exists only so that the compiler infers `Given` from the argument.
 */
export type ChildJobs<Given, Parent> = [Given] extends [never]
  ? Given
  : Given extends readonly unknown[]
    ? { readonly [At in keyof Given]: Child<Given[At], Parent> }
    : readonly LiteralChild[];

/**
 * The expected type while the compiler infers `Given`, for example inside `map`. It keeps `"a"` from
 * becoming `string`.
 */
type LiteralChild = Omit<ChildJob, "payload" | "children"> & {
  readonly payload?: Literal;
  readonly children?: readonly LiteralChild[] | undefined;
};
type Literal =
  | ""
  | 0
  | true
  | readonly Literal[]
  | { readonly [name: string]: Literal }
  | {}
  | null
  | void;

type Child<Given, Parent> = Given extends unknown
  ? ChildWith<PayloadOf<Field<Given, "queue">, Parent>, Field<Given, "children">> &
      // In a list of several kinds of children, this ties each payload to its queue.
      ("queue" extends keyof Given ? Pick<Given, "queue"> : { readonly queue?: undefined })
  : never;

type ChildWith<Payload, Children> = Omit<ChildJob, "payload" | "children"> & {
  readonly children?: ChildJobs<Children & {}, Payload> | undefined;
} & (undefined extends Payload ? { readonly payload?: Payload } : { readonly payload: Payload });

/** A queue that is given by its name accepts any payload. */
type PayloadOf<Queue, Parent> = Queue extends undefined
  ? Parent
  : Queue extends {
        readonly kind: "queue";
        readonly payload?: StandardSchema<infer In, unknown> | undefined;
      }
    ? In
    : unknown;

type Field<T, Name> = Name extends keyof T ? T[Name] : undefined;
