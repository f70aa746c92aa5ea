/** The public types of `q.kv`. */
export type {
  Kv,
  KvChange,
  KvEntry,
  KvKeys,
  KvPage,
  KvRangeOptions,
  KvReadOptions,
  KvRefused,
  KvWriteOptions,
} from "./kv.ts";
