/**
 * What the handles of one connection share, such as the producer of a topic. Handles are cheap and
 * short-lived, so they cannot keep such state themselves. All namespaces of a connection share it.
 */
export class ConnectionState {
  readonly #instances = new Map<object, unknown>();

  /** Returns this connection's instance of a class, which is created on first use. */
  of<T>(kind: new () => T): T {
    let instance = this.#instances.get(kind) as T | undefined;
    if (instance === undefined) {
      instance = new kind();
      this.#instances.set(kind, instance);
    }
    return instance;
  }
}
