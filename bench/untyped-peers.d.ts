/** Minimal declarations for the packages that ship without types. */
declare module "bloomfilter" {
  export class BloomFilter {
    static withTargetError(capacity: number, rate: number): BloomFilter;
    add(key: string): void;
    test(key: string): boolean;
  }
}
declare module "hashring" {
  export default class HashRing {
    constructor(nodes: string[]);
    get(key: string): string;
  }
}
declare module "redlock" {
  export default class Redlock {
    constructor(clients: readonly unknown[], settings: Readonly<Record<string, number>>);
    acquire(resources: string[], durationMs: number): Promise<{ release(): Promise<unknown> }>;
  }
}
