/**
 * What the suites that test every primitive need to know about one. Each primitive has a
 * `profile.ts` in its folder, and `npm run lists` collects them in `profiles.ts`.
 */
import type { Quorate } from "../../src/sdk/index.ts";
import type { Introduction } from "../sdk/api/reference/introductions.ts";
import type { Filler } from "../store/capacity/fillers.ts";
import type { Sample } from "../system/releases/samples.ts";
import type { Owner } from "./handlers/owners.ts";
import type { Subject } from "./handlers/subjects.ts";
import type { Act, Block, Stream, Wait } from "./outages.ts";

/** An object and its methods, each as `method:arg:arg`. The options follow those arguments. */
export type Methods = readonly [on: object, methods: string];

type ByMethod<Row> = Readonly<Record<string, Row>>;

export interface Profile {
  /** The part of its reference page that is written by hand. */
  readonly introduction: Introduction;
  /** The methods that take options. Each must refuse an unknown one. */
  readonly withOptions: (q: Quorate) => readonly Methods[] | Promise<readonly Methods[]>;
  /** Creates an object, in a way that its `watch` shows. Absent if it has no objects of its own. */
  readonly change?: Act;
  /** The other streams of the object `a`: what to store first, the stream, and a change that it shows. */
  readonly streams?: ByMethod<readonly [Act, Stream, Act]>;
  /** The calls that wait. Each must outlast an outage. */
  readonly waits?: ByMethod<readonly [Block, Wait]>;
  /** Waiting calls that have no `timeoutMs`, and end without an error when their signal aborts. */
  readonly loops?: ByMethod<readonly [Block, Wait]>;
  /** How it fills a store. */
  readonly filler: Filler;
  /** Data that must survive an upgrade, and a move to another backend. */
  readonly sample: Sample;
  /** For the fault table, if it runs a handler for each piece of work. */
  readonly subject?: Subject;
  /** For the fault table, if its members own units. */
  readonly owner?: Owner;
}
