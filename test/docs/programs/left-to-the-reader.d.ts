/**
 * Declares what the docs use without showing it.
 *
 * - `page:NAME` has the names that the fragments of NAME.md can use without declaring them.
 * - A name that begins with `*` is a module that a program imports as "your code".
 */
/* oxlint-disable typescript/consistent-type-imports -- an import would make this file a module */

/** What every fragment can use. */
declare module "fragment" {
  const q: import("quorate").Quorate;
  const define: typeof import("quorate").define;
  const signal: AbortSignal;
}

declare namespace Express {
  interface Request {
    readonly user: User;
  }
}

interface User {
  readonly team: string;
  readonly email: string;
  readonly isAdmin: boolean;
  readonly isStaff: boolean;
  readonly isOnCall: boolean;
}
interface Order {
  readonly customer: string;
  readonly cents: number;
}
interface Cancellable {
  readonly signal?: AbortSignal;
}
type Drizzle = import("drizzle-orm/node-postgres").NodePgDatabase;
type Table = import("drizzle-orm/pg-core").PgTable;

declare module "*/build.ts" {
  function build(body: string): Promise<string>;
}
declare module "*/cards.ts" {
  function charge(cents: number, options: { key: string }): Promise<object>;
}
declare module "*/database.ts" {
  function fetchState(name: string): Promise<Uint8Array | undefined>;
  function storeState(name: string, state: Uint8Array): Promise<void>;
}
declare module "*/login.ts" {
  function userOf(cookie: string | null): Promise<User | undefined>;
  const requireLogin: import("express").RequestHandler;
}
declare module "*/mailbox.ts" {
  function poll(options: Cancellable & { token: number }): Promise<void>;
}
declare module "*/payments.ts" {
  function charge(orderId: string, options: Cancellable): Promise<object>;
  function sendReceipt(job: Cancellable): Promise<void>;
  const authorize: import("quorate/console").Authorize;
}
declare module "*/send.ts" {
  function send(email: unknown): Promise<void>;
}
declare module "*/services.ts" {
  function serviceOf(authorization: string | null): Promise<string | undefined>;
}
declare module "cloudflare:workers" {
  const env: Readonly<Record<string, string>>;
}

/** What the guides `from-*.md` show of two libraries that the repository does not install. */
declare module "node-cron" {
  const cron: NodeCron;
  export default cron;
}
interface NodeCron {
  schedule(cron: string, task: (context: { date: Date }) => unknown, options?: object): void;
}
declare module "@temporalio/workflow" {
  const CancellationScope: { nonCancellable<T>(work: () => Promise<T>): Promise<T> };
  function proxyActivities<Activities>(options: object): Activities;
}

declare module "page:console" {
  const app: import("express").Express;
  function userOf(cookie: string | null): Promise<User | undefined>;
}
declare module "page:topics" {
  const orders: import("quorate").TopicHandle<Order>;
  const warehouse: { insert(rows: readonly { payload: Order }[]): Promise<void> };
}
declare module "page:dispatch" {
  const job: string;
  const offer: import("quorate").Offer<unknown>;
  const offerId: string;
  const rides: import("quorate").DispatchHandle<unknown>;
  const session: { driverId: string };
  function stopDriving(why: string): void;
}
declare module "page:from-node-cron" {
  const cron: NodeCron;
  const schedule: import("quorate").ScheduleHandle;
  function build(plannedAt: Date): Promise<void>;
}
declare module "page:from-redlock" {
  const id: string;
  const redlock: {
    using(names: string[], ms: number, work: (signal: AbortSignal) => unknown): Promise<void>;
  };
  function charge(id: string, signal: AbortSignal): Promise<void>;
}
declare module "page:guards" {
  const held: import("quorate").Held;
  const signedFetch: typeof fetch;
  const tx: import("pg").PoolClient;
  const url: string;
}
declare module "page:sell-tickets" {
  const concert: import("quorate").InventoryHandle;
  const db: Drizzle;
  const holdId: string;
  const orders: Table;
  const paymentId: string;
}
declare module "page:inbox" {
  const tx: import("pg").PoolClient;
}
declare module "page:mesh" {
  const mesh: typeof import("quorate/mesh").mesh;
}
declare module "page:registry" {
  const address: string;
  const pool: import("pg").Pool;
  const Search: import("quorate").RegistryDefinition<{ zone: string }>;
}
declare module "page:saga" {
  const bank: { balance(account: string): Promise<number> };
  const steps: typeof import("quorate").steps;
  const Transfer: import("quorate").SagaDefinition<{ from: string; to: string }>;
  function credit(step: { key: string }): Promise<void>;
  function debit(step: { key: string }): Promise<void>;
}
declare module "page:sequences" {
  const db: Drizzle;
  const eq: typeof import("drizzle-orm").eq;
  const id: string;
  const invoices: Table & { id: import("drizzle-orm/pg-core").PgColumn };
}
