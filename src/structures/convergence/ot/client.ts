/**
 * The client of operational transformation. It does no I/O.
 *
 * Invariants:
 * - I1 `text` is the server's text at `position`, then the operation in flight, then the buffer.
 * - I2 At most one operation is in flight. Only its own entry in the server's log confirms it.
 * - I3 So if the operation in flight is stored, its entry is after `position`. A server finds it
 *   there when the client sends it again.
 *
 * Source: Wang, Mah and Lassen, "Google Wave Operational Transformation" (2010).
 */
import { fail } from "../../../base/errors.ts";
import { invalid, requireInteger } from "../../arguments.ts";
import { apply, compose, isText, requireOperation, transform, type TextOperation } from "./text.ts";

const OBJECT = "otClient";
/** The limit of the buffer, as `sizeOf` counts. */
const BUFFER_SIZE_MAX = 2 ** 20;
/** Half of what a server accepts, because a transformation can split steps. */
const BUFFER_STEPS_MAX = 5_000;

/** A place in the log of a document. The generation changes if the document is created again. */
export interface OtVersion {
  readonly generation: number;
  readonly position: number;
}

export interface OtState extends OtVersion {
  readonly text: string;
}

/** An entry of the log. `sequence` counts the operations of `client`. */
export interface OtEntry {
  readonly client: string;
  readonly sequence: number;
  readonly operation: TextOperation;
}

/** From a client to any server: an operation on the text at this version. */
export interface OtSubmission extends OtEntry, OtVersion {}

/** From a server to its clients: the entry at `position`. */
export interface OtChange extends OtEntry {
  readonly kind: "operation";
  readonly position: number;
}

/** Counts inserted UTF-16 units, and 8 for each step. */
export function sizeOf(operation: TextOperation): number {
  const add = (sum: number, step: number | string): number =>
    sum + 8 + (typeof step === "string" ? step.length : 0);
  return operation.reduce(add, 0);
}

/** One editor's copy of a text. Edits apply at once, also while no server is reachable. */
export class OtClient {
  readonly #id: string;
  readonly #send: (submission: OtSubmission) => void;
  readonly #generation: number;
  #position: number;
  #text: string;
  #sequence = 0;
  #inFlight: TextOperation | undefined;
  #buffer: TextOperation = [];

  constructor(state: OtState, id: string, send: (submission: OtSubmission) => void) {
    if (!isText(state?.text)) throw invalid(OBJECT, "state", state, "the result of open()");
    if (typeof send !== "function") throw invalid(OBJECT, "send", send, "a function");
    this.#generation = requireInteger(OBJECT, "generation", state.generation, 1);
    this.#position = requireInteger(OBJECT, "position", state.position, 0);
    this.#text = state.text;
    this.#id = id;
    this.#send = send;
  }

  get text(): string {
    return this.#text;
  }

  /** The last version that this client has received. Follow the server from here. */
  get version(): OtVersion {
    return { generation: this.#generation, position: this.#position };
  }

  /** True if every edit of this client is stored. */
  get isConfirmed(): boolean {
    return this.#inFlight === undefined;
  }

  /**
   * Applies the user's edit to `text`, and sends it when nothing else is in flight. Throws INVALID
   * if it does not fit the text, and TOO_LARGE if the buffer is full. Both are definite.
   */
  edit(operation: TextOperation): void {
    const text = apply(this.#text, operation);
    const buffer = compose(this.#buffer, operation);
    if (sizeOf(buffer) > BUFFER_SIZE_MAX || buffer.length > BUFFER_STEPS_MAX)
      throw fail("TOO_LARGE", {
        object: OBJECT,
        what: `the edits that wait to be sent would exceed ${BUFFER_SIZE_MAX} characters or ${BUFFER_STEPS_MAX} steps`,
        remedy: "Wait until isConfirmed is true, and insert the text in smaller parts.",
      });
    [this.#text, this.#buffer] = [text, buffer];
    if (this.isConfirmed) this.#sendBuffer();
  }

  /**
   * Takes the next change from a server, and returns what it did to `text`, for the editor's view.
   * That is empty for a confirmation and for a change that came before. Throws INVALID (definite) if
   * a change was left out.
   */
  receive(change: OtChange): TextOperation {
    if (change?.kind !== "operation") {
      const accepted =
        'an operation from follow(). After "too-old" or "deleted", open the text again';
      throw invalid(
        OBJECT,
        "the change",
        (change as OtChange | undefined)?.kind ?? change,
        accepted,
      );
    }
    const position = requireInteger(OBJECT, "position", change.position, 1, this.#position + 1);
    let operation = requireOperation(OBJECT, change.operation);
    if (position <= this.#position) return [];
    if (change.client === this.#id && change.sequence === this.#sequence) {
      [this.#position, this.#inFlight] = [position, undefined];
      this.#sendBuffer();
      return [];
    }
    // The stored operation goes left, as it does when the server transforms ours.
    const pass = (own: TextOperation): TextOperation => {
      const stored = operation;
      operation = transform(stored, own, "left");
      return transform(own, stored, "right");
    };
    const inFlight = this.#inFlight && pass(this.#inFlight);
    const buffer = pass(this.#buffer);
    this.#text = apply(this.#text, operation);
    [this.#position, this.#inFlight, this.#buffer] = [position, inFlight, buffer];
    return operation;
  }

  /** Sends the operation in flight again, if there is one. It applies once, through any server. */
  resend(): void {
    const operation = this.#inFlight;
    if (operation !== undefined)
      this.#send({ ...this.version, client: this.#id, sequence: this.#sequence, operation });
  }

  #sendBuffer(): void {
    if (this.#buffer.length === 0) return;
    [this.#inFlight, this.#buffer] = [this.#buffer, []];
    this.#sequence++;
    this.resend();
  }
}
