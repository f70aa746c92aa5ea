/**
 * The global types that the package's published declarations depend on. They merge with the same
 * declarations in the `dom` library or `@types/node`. Merging requires identical types, which is
 * why `any` appears here.
 */
/* oxlint-disable typescript/no-explicit-any */
/// <reference lib="esnext.disposable" />

interface AbortSignal {
  readonly aborted: boolean;
  readonly reason: any;
  throwIfAborted(): void;
}
interface AbortController {
  readonly signal: AbortSignal;
  abort(reason?: any): void;
}
/** Empty placeholders. A project that uses the Fetch API already has the full declarations. */
interface Request {}
interface Response {}
interface RequestInit {}
interface URL {}
