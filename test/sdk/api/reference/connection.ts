/** Writes docs/reference/connect.md: `connect`, and the methods of a connection that are no primitive. */
import { must } from "../../../../src/base/assert.ts";
import type { Member } from "./declarations.ts";
import { blocks, code, oneLine, prose, table } from "./markdown.ts";

const METHODS = ["namespace", "close", "states", "find", "list", "explain"];

const EXAMPLE = `import { connect } from "quorate";

const q = await connect("memory:", { service: "billing", logger: console });
const acme = q.namespace(["tenant", "acme"]);
await acme.counter("seats").add(3);
console.log(await acme.counter("seats").get(), await q.counter("seats").get()); // 3 0
await q.close();`;

const TARGETS = [
  ["`memory:`", "this process, for [tests](../guide/tests.md)"],
  ["`file:./data`", "a folder that the processes of one machine share"],
  ["`postgres://user@host/db`, or `postgres({ pool })`", "[PostgreSQL](../guide/postgres.md)"],
  ["`redis://host:6379`", "[Redis or Valkey](../guide/redis.md)"],
  ["`etcd://host:2379`", "etcd"],
  ["`quorate://a:2379,b:2379`, or `quorates://` for TLS", "[Quorate servers](../guide/deploy.md)"],
  ["`https://host`", "a [handler of the protocol](../guide/http.md)"],
];

/** Doc comments name a guide by its path in the package. */
const withLinks = (doc: string): string =>
  prose(doc).replaceAll(/docs\/(guide\/[\w-]+\.md)/g, "[the guide](../$1)");

function fieldTable(fields: Member["options"]): string {
  const rows = fields.map(({ name, type, doc }) => [code(name), code(type), oneLine(doc)]);
  return table(["name", "type", "meaning"], rows);
}

export function connectionPage(connect: Member): string {
  const fieldsOf = (type: string): readonly Member[] => must(connect.typeNamed(type), type).members;
  const methods = METHODS.map((name) => {
    const method = must(
      connect.members().find((each) => each.name === name),
      name,
    );
    const own = method.options.filter(
      (each) => !["signal", "timeoutMs", "because"].includes(each.name),
    );
    return blocks(
      `### q.${name}`,
      ...method.signatures.map(code),
      withLinks(method.doc),
      fieldTable(own),
    );
  });
  return `${blocks(
    "# Connect and namespace",
    "Open one connection for each process, and create all [primitives](primitives.md) from it.",
    `\`\`\`ts\n${EXAMPLE}\n\`\`\``,
    "## connect",
    "`connect(url?, options?): Promise<Quorate>`",
    withLinks(connect.doc),
    "## URLs",
    table(["first argument", "[backend](backends.md)"], TARGETS),
    "## Options",
    fieldTable(fieldsOf("ConnectOptions")),
    "A `Logger` needs only `warn`. Quorate also uses `info`, `error` and `child` if it has them.",
    "## Methods of a connection",
    ...methods,
  )}\n`;
}
