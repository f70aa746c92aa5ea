/** Carries a value along the callbacks and `await`s that follow a call, as `AsyncLocalStorage` does. */
export interface AsyncContext<T> {
  getStore(): T | undefined;
  run<R>(value: T, work: () => R): R;
}
