/** What every page needs: the client, and what the server has said about itself. */
import { createContext, use } from "react";
import type { Client } from "./client.ts";
import { type Live, useLive } from "./live.ts";
import type { About, AnyObject, Primitive } from "./messages.ts";

export interface Session {
  readonly client: Client;
  readonly about: About;
}

export const SessionContext = createContext<Session | undefined>(undefined);

export function useSession(): Session {
  const session = use(SessionContext);
  if (session === undefined) throw new Error("a page was shown before the server responded");
  return session;
}

/** The kinds that have objects in the namespace. The menu reads them, and the overview uses them too. */
export const KindsInUse = createContext<Live<readonly string[]>>({});

/** One object of a primitive. */
export interface Subject {
  readonly primitive: Primitive;
  readonly name: string;
}

/** With this pause, a page shows a change within a second. */
const OBJECT_EVERY_MS = 700;

/** Follows an object's explanation. The data is null while the object does not exist. */
export function useObject<T = AnyObject>({ primitive: { kind }, name }: Subject): Live<T | null> {
  const { client } = useSession();
  return useLive(
    [kind, name],
    async (signal) =>
      (await client.get<{ object?: T }>(`/${kind}`, { name }, signal)).object ?? null,
    { everyMs: OBJECT_EVERY_MS },
  );
}

/** Returns a function that calls a read method of the object. */
export function useMethods({ primitive, name }: Subject) {
  const { client } = useSession();
  return <T>(method: string, input: object, signal: AbortSignal): Promise<T> =>
    client.read<T>(`/${primitive.kind}/${method}`, { name, ...input }, signal);
}

/** Follows one item of the object, such as a job. The data is null if there is no such item. */
export function useItem<Item>(subject: Subject, id: string): Live<Item | null> {
  const call = useMethods(subject);
  const field = subject.primitive.methods.find(({ name }) => name === "get")?.input.required?.[0];
  return useLive([id], (signal) => readItem<Item>(call, id, signal, field), { everyMs: 1_000 });
}

export async function readItem<Item>(
  call: ReturnType<typeof useMethods>,
  id: string,
  signal: AbortSignal,
  field = "id",
): Promise<Item | null> {
  const found = await call<{ readonly ok: boolean } & Item>("get", { [field]: id }, signal);
  return found.ok ? found : null;
}
