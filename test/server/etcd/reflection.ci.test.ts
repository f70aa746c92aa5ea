/** Tests gRPC reflection, including calls from clients that have only the reflected descriptors. */
import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { createRequire } from "node:module";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { credentials, loadPackageDefinition } from "@grpc/grpc-js";
import type { ServiceClientConstructor } from "@grpc/grpc-js";
import { loadFileDescriptorSetFromBuffer, loadSync } from "@grpc/proto-loader";
import type { PackageDefinition } from "@grpc/proto-loader";
import { toArray } from "../../../src/base/bytes.ts";
import type { Bytes } from "../../../src/base/bytes.ts";
import type { RunningServer } from "../../../src/server/index.ts";
import { startServer } from "../../../src/server/index.ts";
import type {
  Reflection,
  ReflectionResponse,
} from "../../../src/server/grpc/reflection-messages.ts";
import { REFLECTION } from "../../../src/server/grpc/reflection-messages.ts";
import type { Message } from "../../../src/wire/protobuf.ts";
import * as pb from "../../../src/wire/protobuf.ts";
import { GrpcClient } from "./grpc-client.ts";

const run = promisify(execFile);
const NOT_FOUND = 5;
const RPC = "etcd/api/etcdserverpb/rpc.proto";
const [KV, AUTH_PROTO] = ["etcd/api/mvccpb/kv.proto", "etcd/api/authpb/auth.proto"];

/** The first interpreter that has grpc and protobuf (Debian: python3-grpcio, python3-protobuf). */
const python = ["/usr/bin/python3", "python3"].find(
  (each) => spawnSync(each, ["-c", "import grpc, google.protobuf"]).status === 0,
);
const noPython = python === undefined && "the Python packages grpc and protobuf are not installed";
const script = fileURLToPath(
  new URL("../../../../test/server/etcd/clients/reflected.py", import.meta.url),
);

const SERVICES = [
  "etcdserverpb.Auth",
  "etcdserverpb.Cluster",
  "etcdserverpb.KV",
  "etcdserverpb.Lease",
  "etcdserverpb.Maintenance",
  "etcdserverpb.Watch",
  "grpc.health.v1.Health",
  "grpc.reflection.v1.ServerReflection",
  "grpc.reflection.v1alpha.ServerReflection",
  "v3electionpb.Election",
  "v3lockpb.Lock",
];

/** A `FileDescriptorSet` whose files are already encoded. */
const FileSet: Message<{ readonly file: readonly Bytes[] }> = pb.message<{
  readonly file: readonly Bytes[];
}>({ file: pb.byteStrings(1) });

/** The name and dependency fields of a `FileDescriptorProto`. */
const FileHead: Message<{ readonly name: string; readonly dependency: readonly string[] }> =
  pb.message<{ readonly name: string; readonly dependency: readonly string[] }>({
    name: pb.string(1),
    dependency: pb.strings(3),
  });

const filesOf = (reply: ReflectionResponse): readonly Bytes[] =>
  reply.fileDescriptorResponse?.fileDescriptorProto ?? [];
const namesOf = (reply: ReflectionResponse): readonly string[] =>
  filesOf(reply).map((file) => FileHead.decode(toArray(file)).name);

/** Maps each message to the numbers and types of its fields, and each enum to its values. */
type Declarations = Readonly<Record<string, Readonly<Record<string, string>>>>;

interface DescribedField {
  readonly name: string;
  readonly number: number;
  readonly label: string;
  readonly type: string;
  readonly typeName: string;
}
interface DescribedType {
  readonly field: readonly DescribedField[];
  readonly enumType: readonly DescribedEnum[];
}
interface DescribedEnum {
  readonly name: string;
  readonly value: readonly { readonly name: string; readonly number: number }[];
}

/** Returns the declarations of every message and enum in a package. */
function declarations(definition: PackageDefinition): Declarations {
  const found: Record<string, Record<string, string>> = {};
  const enumeration = (name: string, { value }: DescribedEnum): void => {
    // Normalize enum names, because the `etcd3` package does not keep etcd's upper-case spelling.
    const word = (text: string): string => text.replaceAll("_", "").toUpperCase();
    found[name] = Object.fromEntries(value.map((each) => [word(each.name), String(each.number)]));
  };
  for (const [name, each] of Object.entries(definition)) {
    if (!("format" in each)) continue;
    const { format, type } = each as { readonly format: string; readonly type: object };
    if (format.includes("EnumDescriptorProto")) {
      enumeration(name, type as DescribedEnum);
      continue;
    }
    const { field, enumType } = type as DescribedType;
    for (const one of enumType) enumeration(`${name}.${one.name}`, one);
    // Compare unqualified type names, because only some parsers qualify them.
    const last = (text: string): string => text.slice(text.lastIndexOf(".") + 1);
    found[name] = Object.fromEntries(
      field.map((one) => [
        one.name,
        [one.number, one.label, one.type, last(one.typeName ?? "")].join(" "),
      ]),
    );
  }
  return found;
}

describe("reflection", { timeout: 240_000 }, () => {
  let server: RunningServer;
  let endpoint: string;
  let client: GrpcClient;
  before(async () => {
    server = await startServer({ listen: "127.0.0.1:0" });
    endpoint = server.url.replace("quorate://", "");
    client = new GrpcClient(endpoint);
  });
  after(async () => {
    client.close();
    await server.close();
  });

  async function reflect(
    requests: readonly Parameters<Reflection["request"]["encode"]>[0][],
    version = REFLECTION.v1,
  ): Promise<readonly ReflectionResponse[]> {
    const stream = client.openStream(version);
    for (const request of requests) stream.send(request);
    stream.finish();
    const replies: ReflectionResponse[] = [];
    for (let at = 0; at < requests.length; at++) replies.push(await stream.next());
    assert.equal(await stream.end(), undefined);
    return replies;
  }

  /** Fetches the descriptors of all services and loads them as a client would. */
  async function loadAllDescriptors(): Promise<PackageDefinition> {
    const replies = await reflect(
      SERVICES.map((fileContainingSymbol) => ({ fileContainingSymbol })),
    );
    const file = [...new Set(replies.flatMap(filesOf))];
    return loadFileDescriptorSetFromBuffer(Buffer.from(FileSet.encode({ file })), {
      keepCase: true,
    });
  }

  for (const [version, shape] of Object.entries(REFLECTION))
    test(`[RFL-1] ${version} lists the services and finds files by name or by symbol`, async () => {
      const symbols = [
        "etcdserverpb.KV",
        "etcdserverpb.KV.Range",
        "etcdserverpb.RangeRequest",
        "etcdserverpb.RangeRequest.range_end",
        "etcdserverpb.RangeRequest.SortOrder",
        "etcdserverpb.RangeRequest.DESCEND",
        "etcdserverpb.AlarmType",
        "etcdserverpb.NOSPACE",
        "etcdserverpb.Compare.target_union",
      ];
      const [services, file, ...bySymbol] = await reflect(
        [
          { host: "h", listServices: "*" },
          { fileByFilename: RPC },
          ...symbols.map((fileContainingSymbol) => ({ fileContainingSymbol })),
          { fileContainingSymbol: "mvccpb.Event" },
        ],
        shape,
      );
      assert.deepEqual(
        services?.listServicesResponse?.service.map(({ name }) => name),
        SERVICES,
      );
      assert.equal(services?.validHost, "h");
      assert.equal(services?.originalRequest?.listServices, "*");
      // The requested file comes first, followed by its dependencies.
      assert.deepEqual(file && namesOf(file), [RPC, AUTH_PROTO, KV]);
      const last = bySymbol.pop();
      for (const [at, each] of bySymbol.entries())
        assert.deepEqual(namesOf(each), [RPC, AUTH_PROTO, KV], symbols[at]);
      assert.deepEqual(last && namesOf(last), [KV]);
    });

  test("[RFL-2] an unknown name gets a NOT_FOUND reply, while an empty request ends the stream", async () => {
    const replies = await reflect([
      { fileByFilename: "rpc" },
      { fileContainingSymbol: "etcdserverpb" },
      { fileContainingSymbol: "" },
      { fileContainingSymbol: "etcdserverpb.Nothing" },
      { fileContainingExtension: { containingType: "etcdserverpb.KV", extensionNumber: 1 } },
      { allExtensionNumbersOfType: "etcdserverpb.RangeRequest" },
      { fileByFilename: KV },
    ]);
    const found = replies.map(({ errorResponse }) => errorResponse?.errorCode);
    assert.deepEqual(found, [...Array<number>(6).fill(NOT_FOUND), undefined]);
    const stream = client.openStream(REFLECTION.v1);
    stream.send({ host: "h" });
    assert.equal((await stream.end())?.code, 3);
  });

  test("[RFL-2] 20,000 pipelined requests all get their replies in order", async () => {
    const stream = client.openStream(REFLECTION.v1);
    for (let at = 0; at < 20_000; at++)
      stream.send(at % 4 === 0 ? { fileContainingSymbol: `s${at}` } : { fileByFilename: RPC });
    stream.finish();
    for (let at = 0; at < 20_000; at++) {
      const { errorResponse, originalRequest } = await stream.next();
      if (at % 4 === 0) assert.equal(originalRequest?.fileContainingSymbol, `s${at}`);
      else assert.equal(errorResponse, undefined);
    }
    assert.equal(await stream.end(), undefined);
  });

  test("[RFL-3] the descriptors match the names, numbers, types and enums in etcd's proto files", async () => {
    const protos = createRequire(import.meta.url).resolve("etcd3/proto/rpc.proto");
    const theirs = declarations(loadSync(protos, { keepCase: true }));
    const ours = declarations(await loadAllDescriptors());
    let compared = 0;
    const absent: string[] = [];
    for (const [name, fields] of Object.entries(theirs)) {
      const own = ours[name];
      if (own === undefined) {
        absent.push(name);
        continue;
      }
      for (const [field, declared] of Object.entries(fields)) {
        assert.equal(own[field], declared, `${name}.${field}`);
        compared++;
      }
    }
    assert.ok(compared > 200, `${compared} fields`);
    // Reflection omits the types that none of our methods use.
    assert.deepEqual(absent.sort(), [
      "authpb.Role",
      "authpb.User",
      "etcdserverpb.LeaseCheckpoint",
      "etcdserverpb.LeaseCheckpointRequest",
      "etcdserverpb.LeaseCheckpointResponse",
    ]);
  });

  test("[RFL-4] grpc-js makes unary and streaming calls using only reflected descriptors", async () => {
    const loaded = loadPackageDefinition(await loadAllDescriptors());
    const {
      KV: Kv,
      Watch,
      Maintenance,
    } = loaded["etcdserverpb"] as Record<string, ServiceClientConstructor>;
    assert.ok(Kv !== undefined && Watch !== undefined && Maintenance !== undefined);
    const [kv, watch, maintenance] = [Kv, Watch, Maintenance].map(
      (Service) => new Service(endpoint, credentials.createInsecure()),
    ) as unknown as readonly Record<string, (...given: unknown[]) => unknown>[];
    const call = (service: typeof kv, name: string, request: object): Promise<never> =>
      new Promise((resolve, reject) => {
        service?.[name]?.(request, (error: Error | null, reply: never) =>
          error === null ? resolve(reply) : reject(error),
        );
      });
    const key = Buffer.from("reflected");
    interface WatchCall {
      write(message: object): void;
      once(event: "data", listener: (reply: never) => void): void;
      cancel(): void;
      on(event: "error", listener: () => void): void;
    }
    const watching = watch?.["Watch"]?.() as WatchCall;
    watching.on("error", () => {});
    const next = (): Promise<{ readonly created: boolean; readonly events: readonly object[] }> =>
      new Promise((resolve) => watching.once("data", resolve));
    watching.write({ create_request: { key } });
    assert.equal((await next()).created, true);
    const put = { request_put: { key, value: Buffer.from("1") } };
    const compare = [{ key, target: "VERSION", version: 0, result: "EQUAL" }];
    const changed = next();
    const done: { readonly succeeded: boolean } = await call(kv, "Txn", {
      compare,
      success: [put],
    });
    assert.equal(done.succeeded, true);
    assert.equal((await changed).events.length, 1);
    const { kvs } = (await call(kv, "Range", { key })) as {
      readonly kvs: readonly { readonly value: Buffer }[];
    };
    assert.equal(kvs[0]?.value.toString(), "1");
    const { version } = (await call(maintenance, "Status", {})) as { readonly version: string };
    assert.match(version, /^3\.5\./);
    watching.cancel();
    for (const each of [kv, watch, maintenance]) each?.["close"]?.();
  });

  for (const version of ["v1", "v1alpha"])
    test(`[RFL-4] a Python client makes calls using only descriptors from ${version} reflection`, async (t) => {
      if (noPython !== false) return t.skip(noPython);
      const { stdout } = await run(python ?? "", [script, endpoint, version], { timeout: 120_000 });
      const results = stdout
        .trimEnd()
        .split("\n")
        .map((line) => JSON.parse(line) as readonly [string, ...unknown[]]);
      assert.deepEqual(results[0], ["services", SERVICES]);
      const methods = Object.fromEntries(
        results.filter(([what]) => what === "methods").map(([, name, list]) => [name, list]),
      ) as Readonly<Record<string, readonly string[]>>;
      assert.deepEqual(methods["etcdserverpb.KV"], [
        "Range",
        "Put",
        "DeleteRange",
        "Txn",
        "Compact",
      ]);
      assert.ok(methods["etcdserverpb.Maintenance"]?.includes("Downgrade"));
      const rest = results.filter(([what]) => what !== "methods").slice(1);
      assert.deepEqual(rest, [
        ["put", true],
        ["range", version, "1", 1],
        ["txn", true, ["response_put"]],
        ["status", "3.5.16"],
        ["missing", NOT_FOUND, "etcdserverpb.Nothing"],
      ]);
    });
});
