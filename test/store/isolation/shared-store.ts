/** A store with authentication enabled, and a tenant who may use only the namespace `a`. */
import type { Bytes } from "../../../src/base/bytes.ts";
import { ByteWriter } from "../../../src/base/codec.ts";
import { SYSTEM, type AuthCommand, type Identity } from "../../../src/contract/auth.ts";
import { DEADLINE_PREFIX, deadlineTime, FIRE_DEADLINE } from "../../../src/contract/deadline.ts";
import type { Procedure } from "../../../src/contract/procedure.ts";
import { prefixRange } from "../../../src/contract/range.ts";
import { encodeReply } from "../../../src/contract/request-codec.ts";
import type { Command, KeyValue, Reply } from "../../../src/contract/requests.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import type { Base } from "../../../src/store/keyspace/base.ts";
import { exportWork } from "../../../src/store/keyspace/snapshot/export.ts";
import { Importer } from "../../../src/store/keyspace/snapshot/import.ts";
import { SOME_HASH } from "../keyspace/auth-generators.ts";
import { b, HeadFixture, proc, run } from "../keyspace/head-fixture.ts";

export const HOME: Bytes = b("ns/a/");

/** Sets any deadline. It stands for a procedure that passes its arguments on without checks. */
export const setDeadline: Procedure<never, unknown> = proc(
  "test/isolation/set@1",
  (tx, [object, name, args]: [string, string, unknown]) =>
    tx.setDeadline(tx.now, object, { name, contention: () => "" }, args),
);

const USERS: readonly AuthCommand[] = [
  { kind: "addUser", name: "root", password: SOME_HASH },
  { kind: "grantRole", name: "root", role: "root" },
  { kind: "addUser", name: "tenant" },
  { kind: "addRole", name: "a" },
  { kind: "grantPermission", name: "a", permission: { access: "readwrite", ...prefixRange(HOME) } },
  { kind: "grantRole", name: "tenant", role: "a" },
  { kind: "enable" },
];
const writer = new ByteWriter();

export class SharedStore extends HeadFixture {
  constructor(more: readonly Procedure<never, unknown>[] = []) {
    super({}, [...allProcedures, setDeadline, ...more]);
    for (const order of USERS) this.ok({ kind: "auth", order });
    this.commit();
  }

  asSystem(command: Command): Reply {
    return this.#submit(command, SYSTEM);
  }

  asTenant(command: Command): Reply {
    const { revision } = this.base.users.state;
    return this.#submit(command, { kind: "user", name: "tenant", revision });
  }

  /** Evaluates, commits and encodes. An exception from here would stop a real server. */
  #submit(command: Command, identity: Identity): Reply {
    const { reply } = this.head.evaluate(command, undefined, this.time, identity);
    this.commit();
    writer.reset();
    encodeReply(writer, command.kind, reply);
    return reply;
  }

  /** Moves time to each of the next `count` deadlines that `wants` accepts, and fires it once. */
  fire(count: number, wants: (key: Bytes) => boolean = () => true): readonly Reply[] {
    const replies: Reply[] = [];
    const failed = new Set<Bytes>();
    while (replies.length < count) {
      const next = contents(this.base, DEADLINE_PREFIX).find(
        ({ key }) => wants(key) && !failed.has(key),
      );
      if (next === undefined || deadlineTime(next.key) > this.time + YEAR_MS) break;
      this.time = Math.max(this.time, deadlineTime(next.key));
      const reply = this.asSystem(
        run(FIRE_DEADLINE, { key: next.key, modRevision: next.modRevision }),
      );
      if (!reply.ok) failed.add(next.key);
      replies.push(reply);
    }
    return replies;
  }

  /** Returns the state that a snapshot restores. */
  restored(): Base {
    const importer = new Importer();
    for (const record of exportWork(this.base)) importer.add(record);
    return importer.take();
  }
}

const YEAR_MS = 365 * 86_400_000;

/** Returns the keys that start with `prefix`. */
export function contents(base: Base, prefix = ""): readonly KeyValue[] {
  const found: KeyValue[] = [];
  base.scan(b(prefix), undefined, (kv) => kv.key.startsWith(prefix) && found.push(kv) > 0);
  return found;
}

export function codeOf(reply: Reply): string {
  return reply.ok ? "ok" : reply.failure.code;
}
