/** Replaces `diagnostics.ts` in the edge bundle. These runtimes have no diagnostics channels. */

const silent: { readonly hasSubscribers: false; publish(): void } = {
  hasSubscribers: false,
  publish: () => {},
};

export const hostChannels: Readonly<
  Record<keyof typeof import("./diagnostics.ts").hostChannels, typeof silent>
> = { attempt: silent, acquire: silent, release: silent, limit: silent, outage: silent };
