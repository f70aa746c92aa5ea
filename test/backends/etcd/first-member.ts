/** Lets a test decide which member of etcd a client starts with. */
import type { TestContext } from "node:test";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

/** Connects to two members, and makes the client choose the first. */
export async function connectToFirst(
  t: TestContext,
  [first, second = ""]: string[],
): Promise<Quorate> {
  const proxy = await TcpProxy.start(second);
  t.after(() => proxy.close());
  proxy.set("hung");
  const q = await connect(`${first},${new URL(proxy.url).host}`);
  proxy.set("up");
  return q;
}
