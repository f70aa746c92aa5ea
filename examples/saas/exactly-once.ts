/** Any handler can run twice. Its writes happen once, because they commit together with a key. */
import type { Quorate } from "quorate";
import type { Queries, Transact } from "./database.ts";
import { keepMs } from "./definitions.ts";

type Write = (db: Queries) => Promise<void>;

export function exactlyOnce(q: Quorate, transact: Transact, log: (line: string) => void) {
  const inbox = q.inbox("effects", { keepMs });
  const guard = q.sagaGuard("steps", { keepMs });
  return {
    async apply(key: string, write: Write) {
      const result = await transact((db, tx) => inbox.receive(key, () => write(db), { tx }));
      if (result.duplicate) log(`repeated ${key}`);
    },
    /** Also does nothing if the step arrives after its compensation. */
    async step(key: string, write: Write) {
      const result = await transact((db, tx) => guard.run(key, () => write(db), { tx }));
      if (result.ok && result.duplicate) log(`repeated step/${key}`);
    },
    /** Also does nothing if the step has never committed. */
    async undo(key: string, write: Write) {
      const result = await transact((db, tx) => guard.compensate(key, () => write(db), { tx }));
      if (result.duplicate) log(`repeated undo/${key}`);
    },
  };
}

export type Once = ReturnType<typeof exactlyOnce>;
