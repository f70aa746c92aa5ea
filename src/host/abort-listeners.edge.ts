/** Replaces `abort-listeners.ts` in the edge bundle. Only Node warns about many listeners. */

export function allowManyListeners(_signal: AbortSignal): void {}
