/**
 * `grpc.reflection`: lists the services and their descriptors, for clients without proto files. It
 * reveals no stored data, so it needs no permission. Extensions are not supported, since proto3 has
 * none.
 *
 * Invariants:
 * - I1 Each request gets one response, in order, even if the lookup finds nothing.
 * - I2 While a client is not reading, the server queues that client's requests without processing
 *   them. Requests take less memory than responses.
 */
import { fromArray } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { FileDescriptor } from "./descriptor.ts";
import type { ReflectionRequest, ReflectionResponse } from "./reflection-messages.ts";
import { REFLECTION } from "./reflection-messages.ts";
import { symbolsOf } from "./schema.ts";
import { GRPC, RpcStatus } from "./status.ts";
import type { Init } from "../../wire/protobuf.ts";
import type { Incoming, Outgoing, StreamMethod } from "./method.ts";
import { stream } from "./method.ts";

interface EncodedFile {
  readonly encoded: Bytes;
  readonly dependencies: readonly string[];
}
type LookupResult = Init<Omit<ReflectionResponse, "validHost" | "originalRequest">>;

/** An index of descriptors by file name and by symbol. */
export class Catalogue {
  readonly #files: ReadonlyMap<string, EncodedFile>;
  /** Maps each full name to the file that declares it. */
  readonly #symbols: ReadonlyMap<string, string>;
  readonly #services: readonly string[];

  constructor(files: readonly FileDescriptor[]) {
    this.#files = new Map(
      files.map((file) => [
        file.name,
        { encoded: fromArray(FileDescriptor.encode(file)), dependencies: file.dependency },
      ]),
    );
    this.#symbols = new Map(
      files.flatMap((file) => symbolsOf(file).map((symbol) => [symbol, file.name] as const)),
    );
    this.#services = files
      .flatMap((file) => file.service.map(({ name }) => `${file.package}.${name}`))
      .sort();
  }

  /** Returns the response to `request`, or undefined if the request is empty. */
  lookup(request: ReflectionRequest): LookupResult | undefined {
    const { fileByFilename, fileContainingSymbol, listServices } = request;
    const { fileContainingExtension, allExtensionNumbersOfType: extended } = request;
    if (fileByFilename !== undefined) return this.#file(fileByFilename, fileByFilename);
    if (fileContainingSymbol !== undefined)
      return this.#file(this.#symbols.get(fileContainingSymbol), fileContainingSymbol);
    if (fileContainingExtension !== undefined)
      return notFound(`extensions of ${fileContainingExtension.containingType}`);
    if (extended !== undefined) return notFound(`extensions of ${extended}`);
    if (listServices === undefined) return undefined;
    return { listServicesResponse: { service: this.#services.map((name) => ({ name })) } };
  }

  #file(name: string | undefined, wanted: string): LookupResult {
    if (name === undefined || !this.#files.has(name)) return notFound(wanted);
    const needed = new Set([name]);
    const fileDescriptorProto: Bytes[] = [];
    // A set iterates in insertion order, so the requested file comes first.
    for (const each of needed) {
      const file = this.#files.get(each);
      if (file === undefined) continue;
      fileDescriptorProto.push(file.encoded);
      for (const dependency of file.dependencies) needed.add(dependency);
    }
    return { fileDescriptorResponse: { fileDescriptorProto } };
  }
}

/**
 * Returns the reflection methods. `catalogue` is called lazily, because most servers never need it.
 */
export function reflectionMethods(
  catalogue: () => Catalogue,
): readonly (readonly [string, StreamMethod])[] {
  return Object.values(REFLECTION).map((shape) =>
    stream(shape, (outgoing) => new ReflectionStream(outgoing, catalogue)),
  );
}

function notFound(what: string): LookupResult {
  return { errorResponse: { errorCode: GRPC.notFound, errorMessage: `not found: ${what}` } };
}

class ReflectionStream implements Incoming<ReflectionRequest> {
  readonly #outgoing: Outgoing<ReflectionResponse>;
  readonly #catalogue: () => Catalogue;
  readonly #waiting: ReflectionRequest[] = [];
  #full = false;
  #finished = false;

  constructor(outgoing: Outgoing<ReflectionResponse>, catalogue: () => Catalogue) {
    this.#outgoing = outgoing;
    this.#catalogue = catalogue;
  }

  received(request: ReflectionRequest): void {
    this.#waiting.push(request);
    this.#respond();
  }

  finished(): void {
    this.#finished = true;
    this.#respond();
  }

  drained(): void {
    this.#full = false;
    this.#respond();
  }

  closed(): void {
    this.#waiting.length = 0;
  }

  #respond(): void {
    while (!this.#full) {
      const request = this.#waiting.shift();
      if (request === undefined) break;
      const result = this.#catalogue().lookup(request);
      if (result === undefined)
        return this.#outgoing.end(
          new RpcStatus(GRPC.invalidArgument, "reflection: the request is empty"),
        );
      const { host: validHost } = request;
      this.#full = !this.#outgoing.send({ validHost, originalRequest: request, ...result });
    }
    if (this.#finished && this.#waiting.length === 0) this.#outgoing.end();
  }
}
