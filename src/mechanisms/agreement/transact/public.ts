/** The public types of `q.transact`. */
export type { TransactOptions, Transacted } from "./transact.ts";
export type { Transaction, TransactionEntry, TransactionPage } from "./transaction.ts";
