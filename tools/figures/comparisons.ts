/**
 * The rows that the README and the pages on peers quote. A page leaves out each one whose benchmark has
 * no stored results.
 */

/** `label` is the start of a row's label in the results of `benchmark`. */
export type Comparison = readonly [
  workload: string,
  backend: string,
  benchmark: string,
  label: string,
  peer: string,
];

const FLEXIBLE = "rate-limiter-flexible";
const BENCHMARK_OF = { Redis: "calls-redis", PostgreSQL: "calls-postgres" };
type Backend = keyof typeof BENCHMARK_OF;

function rateOf(workload: string, call: string, backend: Backend, peer: string): Comparison {
  return [workload, backend, BENCHMARK_OF[backend], `${call} on ${backend}, at full load`, peer];
}

function timeOf(what: string, call: string, backend: Backend, peer: string): Comparison {
  const label = `${call} on ${backend}, at a fixed rate`;
  return [`median time ${what}, at 200/s`, backend, BENCHMARK_OF[backend], label, peer];
}

function retiredTimeOf(what: string, call: string, backend: Backend, peer: string): Comparison {
  return [`median time ${what}, at 600/s`, backend, "latency", `${call} on ${backend}: p50`, peer];
}

/** These two lists can go once the stored results have no retired benchmark. */
const RETIRED_IN_README: readonly Comparison[] = [
  ["jobs, added one by one", "Redis", "redis", "jobs, added one", "BullMQ"],
  ["jobs, added one by one", "PostgreSQL", "postgres", "jobs, added one", "pg-boss"],
  ["jobs, added in bulk", "PostgreSQL", "postgres", "jobs, added in bulk", "pg-boss"],
  ["a rate limit for each user", "Redis", "redis", "a limit for each", FLEXIBLE],
  ["a lock for each caller", "Redis", "redis", "a lock for each", "redlock"],
  retiredTimeOf("of a rate limit", "`limit.allow`", "Redis", FLEXIBLE),
  retiredTimeOf("to add a job", "`queue.add`", "PostgreSQL", "pg-boss"),
];
const RETIRED_BESIDE_PEERS: readonly Comparison[] = [
  ["jobs, added in bulk", "Redis", "redis", "jobs, added in bulk", "BullMQ"],
  ["one hot lock", "Redis", "redis", "one hot lock", "redlock"],
  retiredTimeOf("to add a job", "`queue.add`", "Redis", "BullMQ"),
  retiredTimeOf("of a free lock", "a free lock", "Redis", "redlock"),
];

export const IN_README: readonly Comparison[] = [
  ["durable puts, 64 in flight", "a server", "put", "put, 64 ", "etcd"],
  ["sagas of three steps", "PostgreSQL", "saga", "256 callers", "DBOS"],
  rateOf("jobs, added one by one", "`queue.add`", "Redis", "BullMQ"),
  rateOf("jobs, added one by one", "`queue.add`", "PostgreSQL", "pg-boss"),
  rateOf("jobs, added in bulk", "`queue.addMany`", "PostgreSQL", "pg-boss"),
  rateOf("a rate limit for each user", "`limit.allow`", "Redis", FLEXIBLE),
  rateOf("free locks", "`lock.run`", "Redis", "redlock"),
  timeOf("of a rate limit", "`limit.allow`", "Redis", FLEXIBLE),
  timeOf("to add a job", "`queue.add`", "PostgreSQL", "pg-boss"),
  ...RETIRED_IN_README,
];

export const BESIDE_PEERS: readonly Comparison[] = [
  ...IN_README,
  ["time of a single saga", "PostgreSQL", "saga", "one run from start", "DBOS"],
  rateOf("jobs, added in bulk", "`queue.addMany`", "Redis", "BullMQ"),
  rateOf("jobs, added one by one", "`queue.add`", "PostgreSQL", "BullMQ"),
  rateOf("one hot lock", "`lock.run` of one lock", "Redis", "redlock"),
  timeOf("to add a job", "`queue.add`", "Redis", "BullMQ"),
  timeOf("of a free lock", "`lock.run`", "Redis", "redlock"),
  ...RETIRED_BESIDE_PEERS,
];
