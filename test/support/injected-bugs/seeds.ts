/** A seed that finds each injected bug. `npm run injected-bugs` rewrites this file. */
export const SEEDS: Readonly<Record<string, number>> = {};
