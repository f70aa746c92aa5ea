/** CRDTs and operational transformation, on the time and randomness of the process. */
import { id63, randomId } from "../../base/ports/entropy.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { requireInteger } from "../../structures/arguments.ts";
import { GCounter, PNCounter } from "../../structures/convergence/counters.ts";
import { requireReplicaId, type Replica } from "../../structures/convergence/crdt.ts";
import type { MapFieldType } from "../../structures/convergence/map-fields.ts";
import { OpCounter, OpSequence, OpSet } from "../../structures/convergence/operations.ts";
import { OrMap } from "../../structures/convergence/or-map.ts";
import { OrSet } from "../../structures/convergence/or-set.ts";
import { LwwRegister, MvRegister } from "../../structures/convergence/registers.ts";
import {
  OtClient,
  type OtState,
  type OtSubmission,
} from "../../structures/convergence/ot/client.ts";
import { apply, compose, transform } from "../../structures/convergence/ot/text.ts";
import { Sequence } from "../../structures/convergence/sequence.ts";
import type { ClockOptions } from "../../structures/process-state.ts";
import { environmentOf } from "../environment.ts";

export type { Crdt } from "../../structures/convergence/crdt.ts";
export type { MapFields, MapFieldType } from "../../structures/convergence/map-fields.ts";
export type {
  DeliveryExplanation,
  Received,
} from "../../structures/convergence/operation-based.ts";
export type { MapValue } from "../../structures/convergence/or-map.ts";
export type { OtChange, OtVersion } from "../../structures/convergence/ot/client.ts";
export type { TextOperation } from "../../structures/convergence/ot/text.ts";
export type { OtClient, OtState, OtSubmission };
export type { GCounter, LwwRegister, MvRegister, OrMap, OrSet, PNCounter, Sequence };
export type { OpCounter, OpSequence, OpSet };

export interface CrdtOptions extends ClockOptions {
  /**
   * The id under which this copy writes. The default is random, and is right for most programs. No
   * other copy may ever write under the same id, not even this program after a restart.
   */
  readonly replica?: string | undefined;
}

export interface OperationOptions extends CrdtOptions {
  /** The most bytes of messages that may wait for earlier messages. Default 1 MiB. */
  readonly bufferBytes?: number | undefined;
}

/** Creates a new replica of a CRDT. */
export interface CrdtFactory<C, Options = CrdtOptions> {
  (options?: Options): C;
  /**
   * Creates a new replica from what `toBytes()` returned. Throws DAMAGED (definite) for bytes that
   * were changed or cut off. Throws INVALID (definite) for those of another type or a newer format.
   */
  fromBytes(bytes: Uint8Array, options?: Options): C;
}

function replicaOf(object: string, options: CrdtOptions = {}): [Replica] {
  requireKnownOptions(object, options, { replica: true, clock: true });
  const { clock, random } = environmentOf(object, options)();
  return [{ id: requireReplicaId(object, options.replica ?? id63(random).toString(36)), clock }];
}

function deliveryOf(object: string, options: OperationOptions = {}): [string, number] {
  requireKnownOptions(object, options, { replica: true, clock: true, bufferBytes: true });
  const { bufferBytes = 2 ** 20, ...others } = options;
  return [replicaOf(object, others)[0].id, requireInteger(object, "bufferBytes", bufferBytes, 0)];
}

/** Joins a constructor and its `fromBytes` into one function that takes options. */
function factory<Options, Setup extends unknown[], C>(
  object: string,
  setUp: (object: string, options?: Options) => Setup,
  type: { new (...setup: Setup): C; fromBytes(bytes: Uint8Array, ...setup: Setup): C },
): CrdtFactory<C, Options> {
  return Object.assign((options?: Options) => new type(...setUp(object, options)), {
    fromBytes: (bytes: Uint8Array, options?: Options) =>
      type.fromBytes(bytes, ...setUp(object, options)),
  });
}

/** Creates a counter that only grows. */
export const gCounter: CrdtFactory<GCounter> = factory("gCounter", replicaOf, GCounter);

/** Creates a counter that goes up and down. */
export const pnCounter: CrdtFactory<PNCounter> = factory("pnCounter", replicaOf, PNCounter);

/** Creates a register that keeps the latest of concurrent writes. */
export const lwwRegister: {
  <T = unknown>(options?: CrdtOptions): LwwRegister<T>;
  fromBytes<T = unknown>(bytes: Uint8Array, options?: CrdtOptions): LwwRegister<T>;
} = factory("lwwRegister", replicaOf, LwwRegister) as never;

/** Creates a register that keeps all concurrent writes. */
export const mvRegister: {
  <T = unknown>(options?: CrdtOptions): MvRegister<T>;
  fromBytes<T = unknown>(bytes: Uint8Array, options?: CrdtOptions): MvRegister<T>;
} = factory("mvRegister", replicaOf, MvRegister) as never;

/** Creates a set in which an `add` wins over a concurrent `delete`. */
export const orSet: {
  <T = unknown>(options?: CrdtOptions): OrSet<T>;
  fromBytes<T = unknown>(bytes: Uint8Array, options?: CrdtOptions): OrSet<T>;
} = factory("orSet", replicaOf, OrSet) as never;

/** Creates a map whose values are CRDTs of the type `of`. `fromBytes` finds that type in the bytes. */
export const orMap: {
  <Type extends MapFieldType, T = unknown>(of: Type, options?: CrdtOptions): OrMap<Type, T>;
  fromBytes<Type extends MapFieldType = MapFieldType, T = unknown>(
    bytes: Uint8Array,
    options?: CrdtOptions,
  ): OrMap<Type, T>;
} = Object.assign(
  <Type extends MapFieldType, T>(of: Type, options?: CrdtOptions) =>
    new OrMap<Type, T>(of, ...replicaOf("orMap", options)),
  {
    fromBytes: <Type extends MapFieldType, T>(bytes: Uint8Array, options?: CrdtOptions) =>
      OrMap.fromBytes<Type, T>(bytes, ...replicaOf("orMap", options)),
  },
);

/** Creates a list or a text. */
export const fugueSequence: {
  <T = string>(options?: CrdtOptions): Sequence<T>;
  fromBytes<T = string>(bytes: Uint8Array, options?: CrdtOptions): Sequence<T>;
} = factory("fugueSequence", replicaOf, Sequence) as never;

/** Creates an operation-based counter. */
export const opCounter: CrdtFactory<OpCounter, OperationOptions> = factory(
  "opCounter",
  deliveryOf,
  OpCounter,
);

/** Creates an operation-based set. */
export const opSet: {
  <T = unknown>(options?: OperationOptions): OpSet<T>;
  fromBytes<T = unknown>(bytes: Uint8Array, options?: OperationOptions): OpSet<T>;
} = factory("opSet", deliveryOf, OpSet) as never;

/** Creates an operation-based list or text. */
export const opSequence: {
  <T = string>(options?: OperationOptions): OpSequence<T>;
  fromBytes<T = string>(bytes: Uint8Array, options?: OperationOptions): OpSequence<T>;
} = factory("opSequence", deliveryOf, OpSequence) as never;

export interface OtText {
  readonly apply: typeof apply;
  readonly compose: typeof compose;
  readonly transform: typeof transform;
}

/** The functions of operational transformation for plain text. Positions count code points. */
export const otText: OtText = { apply, compose, transform };

export interface OtClientOptions {
  /**
   * Passes a submission to any server's `submit`. It may get lost: call `resend()` then. The client
   * ignores the result, so catch the errors of a promise yourself.
   */
  readonly send: (submission: OtSubmission) => void;
}

/** Creates one editor's copy of a text, from the result of a server's `open()`. */
export function otClient(state: OtState, options: OtClientOptions): OtClient {
  requireKnownOptions("otClient", options, { send: true });
  return new OtClient(state, randomId(environmentOf("otClient", {})().random), options.send);
}
