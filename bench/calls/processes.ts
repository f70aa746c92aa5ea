/** The client processes of one side, and the typed requests to them. */
import { type Child, startChild } from "../child.ts";
import type { Commands } from "../clients/calls.ts";

type Reply<Name extends keyof Commands> = Awaited<ReturnType<Commands[Name]>>;

export class Processes implements Disposable {
  readonly #children: readonly Child[];

  private constructor(children: readonly Child[]) {
    this.#children = children;
  }

  static async start(length: number): Promise<Processes> {
    const starting = Array.from({ length }, () => startChild("calls.js", []));
    return new Processes(await Promise.all(starting));
  }

  get length(): number {
    return this.#children.length;
  }

  slice(start: number, end?: number): Processes {
    return new Processes(this.#children.slice(start, end));
  }

  /** Sends the same command to each process, and returns their replies. */
  request<Name extends keyof Commands>(
    name: Name,
    ...args: Parameters<Commands[Name]>
  ): Promise<Reply<Name>[]> {
    return Promise.all(this.#children.map((child) => child.request<Reply<Name>>([name, ...args])));
  }

  [Symbol.dispose](): void {
    for (const child of this.#children) child.stop();
  }
}
