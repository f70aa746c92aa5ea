/**
 * Builds service descriptors from the same field tables as the codecs.
 *
 * Invariants:
 * - I1 Descriptors match the wire format. Field numbers, labels and types come from the codec, and
 *   fields without a codec are omitted.
 * - I2 Each full name identifies one message type.
 * - I3 A file depends on exactly the files whose types it references.
 *
 * Source: `google/protobuf/descriptor.proto`. Options, extensions and comments are omitted.
 */
import { assert, must } from "../../base/assert.ts";
import type { Field, Message } from "../../wire/protobuf.ts";
import type {
  EnumDescriptor,
  FieldDescriptor,
  FileDescriptor,
  MessageDescriptor,
  MethodDescriptor,
} from "./descriptor.ts";
import { FIELD_TYPE, LABEL } from "./descriptor.ts";

/** A method to describe. */
export interface ServedMethod {
  /** `/package.Service/Method`. */
  readonly path: string;
  readonly request: Message<object>;
  readonly response: Message<object>;
  readonly clientStreaming: boolean;
  readonly serverStreaming: boolean;
}

/** The parts of a field's declaration that its codec does not record. */
export interface FieldDeclaration {
  readonly name: string;
  readonly unsigned: boolean;
  readonly oneof: string | undefined;
  /**
   * The name of the field's enum type. If the name contains a dot, the enum is declared at package
   * level. Otherwise it is nested in the message.
   */
  readonly enumeration: string | undefined;
  readonly enumValues: readonly string[];
}

/** Supplies the proto names of files, messages and fields, which the codecs do not record. */
export interface Naming {
  /** The file of each package. */
  readonly files: Readonly<Record<string, string>>;
  /** Returns the full names of the request and response types of the method at `path`. */
  ofMethod(path: string): readonly [request: string, response: string];
  /** Returns the full name of a message type that a field uses. */
  ofMessage(message: Message<object>): string;
  ofField(message: Message<object>, key: string): FieldDeclaration;
}

/** Returns the file descriptors for `methods`. */
export function describeServices(
  methods: readonly ServedMethod[],
  naming: Naming,
): readonly FileDescriptor[] {
  const drafts = new Drafts(naming);
  for (const method of methods) drafts.method(method);
  return drafts.files();
}

/**
 * Returns the full names that `file` declares: services, methods, messages, fields, oneofs, enums
 * and enum values.
 */
export function symbolsOf(file: FileDescriptor): readonly string[] {
  const within = (scope: string, name: string): string => `${scope}.${name}`;
  // In protobuf, enum values are in the same scope as their enum.
  const enumeration = (scope: string, { name, value }: EnumDescriptor): readonly string[] => [
    within(scope, name),
    ...value.map((each) => within(scope, each.name)),
  ];
  return [
    ...file.service.flatMap(({ name, method }) => {
      const service = within(file.package, name);
      return [service, ...method.map((each) => within(service, each.name))];
    }),
    ...file.messageType.flatMap(({ name, field, oneofDecl, enumType }) => {
      const message = within(file.package, name);
      return [
        message,
        ...[...field, ...oneofDecl].map((each) => within(message, each.name)),
        ...enumType.flatMap((each) => enumeration(message, each)),
      ];
    }),
    ...file.enumType.flatMap((each) => enumeration(file.package, each)),
  ];
}

const packageOf = (fullName: string): string => fullName.slice(0, fullName.lastIndexOf("."));
const lastOf = (fullName: string): string => fullName.slice(fullName.lastIndexOf(".") + 1);

/** A file descriptor under construction. */
interface Draft {
  readonly dependencies: Set<string>;
  readonly messages: Map<string, MessageDescriptor>;
  readonly enums: Map<string, EnumDescriptor>;
  readonly services: Map<string, MethodDescriptor[]>;
}

class Drafts {
  readonly #naming: Naming;
  /** Keyed by package name. */
  readonly #drafts = new Map<string, Draft>();
  readonly #named = new Map<string, Message<object>>();

  constructor(naming: Naming) {
    this.#naming = naming;
  }

  method({ path, request, response, clientStreaming, serverStreaming }: ServedMethod): void {
    const [, service = "", name = ""] = path.split("/");
    assert(service.includes(".") && name !== "", "a path names a package, a service and a method");
    const packageName = packageOf(service);
    const { services } = this.#draft(packageName);
    const methods = services.get(lastOf(service)) ?? [];
    services.set(lastOf(service), methods);
    const [input, output] = this.#naming.ofMethod(path);
    const inputType = this.#refer(packageName, input, request);
    const outputType = this.#refer(packageName, output, response);
    methods.push({ name, inputType, outputType, clientStreaming, serverStreaming });
  }

  files(): readonly FileDescriptor[] {
    return [...this.#drafts].map(([packageName, { dependencies, messages, enums, services }]) => ({
      name: this.#file(packageName),
      package: packageName,
      dependency: [...dependencies].sort(),
      messageType: [...messages.values()],
      enumType: [...enums.values()],
      service: [...services].map(([name, method]) => ({ name, method })),
      syntax: "proto3",
    }));
  }

  #file(packageName: string): string {
    return must(this.#naming.files[packageName], `the package ${packageName} has a file`);
  }

  #draft(packageName: string): Draft {
    const known = this.#drafts.get(packageName);
    if (known !== undefined) return known;
    const draft: Draft = {
      dependencies: new Set(),
      messages: new Map(),
      enums: new Map(),
      services: new Map(),
    };
    this.#drafts.set(packageName, draft);
    return draft;
  }

  /**
   * Returns the type name by which package `from` refers to `message`. Builds the descriptor on
   * first use.
   */
  #refer(from: string, fullName: string, message: Message<object>): string {
    const packageName = packageOf(fullName);
    if (packageName !== from) this.#draft(from).dependencies.add(this.#file(packageName));
    const known = this.#named.get(fullName);
    assert(known === undefined || known === message, "each name identifies one message type");
    if (known === undefined) {
      this.#named.set(fullName, message);
      this.#describe(packageName, fullName, message);
    }
    return `.${fullName}`;
  }

  #describe(packageName: string, fullName: string, message: Message<object>): void {
    const { messages, enums } = this.#draft(packageName);
    const own = new Map<string, EnumDescriptor>();
    const oneofs: string[] = [];
    const name = lastOf(fullName);
    // Insert a placeholder first, because a message may be recursive.
    messages.set(name, { name, field: [], enumType: [], oneofDecl: [] });
    const field = message.fields.map(([key, codec]): FieldDescriptor => {
      const declared = this.#naming.ofField(message, key);
      const { oneof, enumeration, enumValues } = declared;
      if (oneof !== undefined && !oneofs.includes(oneof)) oneofs.push(oneof);
      if (enumeration !== undefined) {
        const value = enumValues.map((word, number) => ({ name: word, number }));
        const scope = enumeration.includes(".") ? enums : own;
        scope.set(lastOf(enumeration), { name: lastOf(enumeration), value });
      }
      return {
        name: declared.name,
        number: codec.number,
        label: codec.repeated ? LABEL.repeated : LABEL.optional,
        type: typeOf(codec, declared),
        typeName: this.#typeName(packageName, fullName, codec, enumeration),
        oneofIndex: oneof === undefined ? undefined : oneofs.indexOf(oneof),
      };
    });
    const oneofDecl = oneofs.map((each) => ({ name: each }));
    messages.set(name, { name, field, enumType: [...own.values()], oneofDecl });
  }

  /** Returns the field's type name, or an empty string for a scalar. */
  #typeName(
    packageName: string,
    within: string,
    { message }: Field<unknown>,
    enumeration: string | undefined,
  ): string {
    if (message !== undefined)
      return this.#refer(packageName, this.#naming.ofMessage(message), message);
    if (enumeration === undefined) return "";
    return enumeration.includes(".") ? `.${enumeration}` : `.${within}.${enumeration}`;
  }
}

function typeOf({ type }: Field<unknown>, { unsigned, enumeration }: FieldDeclaration): number {
  switch (type) {
    case "int64":
    case "big64":
      return unsigned ? FIELD_TYPE.uint64 : FIELD_TYPE.int64;
    case "int32":
      if (enumeration !== undefined) return FIELD_TYPE.enumeration;
      return unsigned ? FIELD_TYPE.uint32 : FIELD_TYPE.int32;
    default:
      return FIELD_TYPE[type];
  }
}
