/** The conformance cases: requests and expected responses. docs/reference/protocol.md has the format. */
import grammar from "./grammar.json" with { type: "json" };
import { caseFiles } from "./case-files.ts";

export interface Step {
  /** The path below `/v1/`. A step has `get`, `post` or `await`. */
  readonly get?: string;
  readonly post?: string;
  /** Waits for the response of the earlier step whose `background` has this value. */
  readonly await?: string;
  readonly query?: Readonly<Record<string, unknown>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: unknown;
  /** Default: 200. */
  readonly status?: number;
  readonly expect?: unknown;
  /** Later steps refer to the response as `$NAME`. */
  readonly save?: string;
  /** Repeats the request until the response matches. */
  readonly eventually?: boolean;
  /** Sends the request without waiting. A later step can `await` the response by this name. */
  readonly background?: string;
}

export interface Case {
  readonly title: string;
  /** The name of a function in `setups.ts`. Steps refer to its result as `$setup`. */
  readonly setup?: string;
  readonly steps: readonly Step[];
}

const files: typeof caseFiles = { grammar, ...caseFiles };

/** The cases by primitive. Those of `grammar` hold for all primitives. */
export const CASES = files as Readonly<Record<string, { readonly cases: readonly Case[] }>>;
