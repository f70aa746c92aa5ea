/**
 * The listeners of a member's services, and the format of a broadcast: the service's name and a body.
 *
 * Invariants:
 * - I1 A listener that throws affects neither the caller nor the other listeners.
 * - I2 Each listener gets its own copy of a body.
 */
import { ByteReader, ByteWriter, textCodec } from "../base/codec.ts";
import type { Cancel } from "../base/ports/clock.ts";
import type { MeshView } from "./member.ts";
import type { Broadcast } from "./swim/messages.ts";

export type BroadcastListener = (body: Uint8Array, from: string) => void;
type Step = "first" | "last";

export class Listeners {
  readonly #ofViews = new Set<{ readonly call: (view: MeshView) => void }>();
  readonly #ofBroadcasts = new Set<{
    readonly service: string;
    readonly call: BroadcastListener;
  }>();
  readonly #ofLeave = new Set<{ readonly step: Step; readonly call: () => Promise<void> }>();
  readonly #failed: (error: unknown) => void;

  /** `failed` gets what a listener throws, and `Malformed` for a broadcast that cannot be read. */
  constructor(failed: (error: unknown) => void) {
    this.#failed = failed;
  }

  onView(call: (view: MeshView) => void): Cancel {
    return add(this.#ofViews, { call });
  }
  onBroadcast(service: string, call: BroadcastListener): Cancel {
    return add(this.#ofBroadcasts, { service, call });
  }
  onLeave(step: Step, call: () => Promise<void>): Cancel {
    return add(this.#ofLeave, { step, call });
  }

  /** Reads the view anew for each listener, because an earlier one may have changed it. */
  viewChanged(view: () => MeshView): void {
    for (const { call } of [...this.#ofViews]) this.#safely(() => call(view()));
  }
  deliver({ from, payload }: Broadcast): void {
    this.#safely(() => {
      const reader = new ByteReader(payload);
      const name = textCodec.decode(reader);
      for (const { service, call } of [...this.#ofBroadcasts])
        if (service === name) this.#safely(() => call(payload.slice(reader.at), from));
    });
  }
  /** Starts the work of each service for one step of a leave. No promise rejects. */
  leaving(step: Step): Promise<void>[] {
    const due = [...this.#ofLeave].filter((each) => each.step === step);
    return due.map(({ call }) => (async () => await call())().catch(this.#failed));
  }

  #safely(call: () => void): void {
    try {
      call();
    } catch (error) {
      this.#failed(error);
    }
  }
}

export function encodeBroadcast(service: string, body: Uint8Array): Uint8Array {
  const writer = new ByteWriter();
  textCodec.encode(writer, service);
  writer.array(body);
  return writer.take();
}

function add<T>(set: Set<T>, entry: T): Cancel {
  set.add(entry);
  return () => void set.delete(entry);
}
