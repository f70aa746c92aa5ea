/** The IPC messages between the kill test and its child processes, called members. */

export type FromMember =
  /** The child process is connected and holds its private lock, which no other process requests. */
  | { readonly kind: "held"; readonly token: number }
  /** Command `number` was acknowledged after `tookMs`. */
  | { readonly kind: "done"; readonly number: number; readonly tookMs: number }
  /**
   * The child process has entered, or is about to leave, the critical section. It waits for a `go`
   * message from the test.
   */
  | {
      readonly kind: "enter" | "leave";
      readonly id: number;
      readonly token: number;
      /** True if the member knows that it has lost the shared lock. */
      readonly lost: boolean;
    }
  /**
   * The final report: the number of commands sent, the events watched, and whether the private lock
   * was lost.
   */
  | {
      readonly kind: "ended";
      readonly sent: number;
      readonly seen: readonly number[];
      readonly lost: boolean;
    };

export type ToMember = { readonly kind: "go"; readonly id: number } | { readonly kind: "end" };
