/** Real Hocuspocus servers and providers for tests, on a backend whose requests a test can delay. */
import { once } from "node:events";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { OutgoingMessage, Server, type ServerConfiguration } from "@hocuspocus/server";
import { WebSocket } from "ws";
import * as Y from "yjs";
import { fail } from "../../../src/base/errors.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import {
  type ExtensionOptions,
  quorateExtension,
  yjsDocument,
} from "../../../src/sdk/hocuspocus/index.ts";
import { connect } from "../../../src/sdk/index.ts";
import { Quorate } from "../../../src/sdk/quorate.ts";
import { until } from "../../support/until.ts";

export const NAME = "notes";

/** A provider that is destroyed while it connects leaves no listener for the socket's error. */
class QuietSocket extends WebSocket {
  constructor(url: string) {
    super(url);
    this.on("error", () => {});
  }
}

/** A provider on the document `NAME`. */
export class TestEditor {
  readonly doc: Y.Doc;
  readonly text: Y.Text;
  readonly provider: HocuspocusProvider;
  readonly closeReasons: string[] = [];
  /** The text at the moment when the provider first reported `synced`. */
  textWhenSynced: string | undefined;
  isDenied = false;
  deniedReason: string | undefined;
  readonly #socket: HocuspocusProviderWebsocket;

  constructor(url: string, { doc = new Y.Doc(), token = "" } = {}) {
    this.doc = doc;
    this.text = doc.getText("text");
    const retry = { delay: 20, minDelay: 20, maxDelay: 100 };
    this.#socket = new HocuspocusProviderWebsocket({
      url,
      WebSocketPolyfill: QuietSocket,
      ...retry,
    });
    this.provider = new HocuspocusProvider({
      ...{ name: NAME, document: doc, token, websocketProvider: this.#socket },
      onSynced: () => void (this.textWhenSynced ??= this.text.toJSON()),
      onClose: ({ event }) => void this.closeReasons.push(event.reason),
      onAuthenticationFailed: ({ reason }) =>
        void ([this.isDenied, this.deniedReason] = [true, reason]),
    });
    this.provider.attach();
  }

  type(text: string): void {
    this.text.insert(this.text.length, text);
  }

  async confirmed(): Promise<this> {
    await eventually(() => this.provider.synced && !this.provider.hasUnsyncedChanges);
    return this;
  }

  async shows(text: string): Promise<void> {
    await until(
      () => this.text.toJSON() === text,
      () => `"${text}", but the editor shows "${this.text.toJSON()}"`,
      LIMIT_MS,
    );
  }

  /** Returns the `user` of each cursor, sorted and joined by commas. */
  users(): string {
    const states = [...(this.provider.awareness?.getStates().values() ?? [])];
    return states
      .flatMap(({ user }) => (user as string | undefined) ?? [])
      .sort()
      .join();
  }

  /** Waits for a round trip to the server that the gate and the backend do not delay. */
  async ping(): Promise<void> {
    const socket = this.#socket.webSocket as unknown as WebSocket;
    socket.ping();
    await once(socket, "pong");
  }

  close(): void {
    this.provider.destroy();
    this.#socket.destroy();
  }
}

const LIMIT_MS = 60_000;

export async function eventually(condition: () => boolean | Promise<boolean>): Promise<void> {
  await until(condition, () => condition.toString(), LIMIT_MS);
}

/** Returns a document that contains `text`. */
export function docWith(text: string): Y.Doc {
  const doc = new Y.Doc();
  doc.getText("text").insert(0, text);
  return doc;
}

export function updateMessage(update: Uint8Array): Uint8Array {
  return new OutgoingMessage(NAME).createSyncMessage().writeUpdate(update).toUint8Array();
}

/** A server's connection to the backend. */
export class Link {
  readonly q: Quorate;
  readonly warnings: string[] = [];
  /** The number of requests so far. */
  requests = 0;
  /** Runs before each request, with the name of its procedure if it has one. */
  before: ((procedure?: string) => Promise<void>) | undefined;
  #resume = (): void => {};

  constructor({ commitment: { keyspace, identity, accept } }: Quorate, sessionTtlMs = 60_000) {
    const send = async <T>(request: () => Promise<T>, procedure?: string): Promise<T> => {
      this.requests++;
      await this.before?.(procedure);
      return await request();
    };
    const linked: Keyspace = {
      guarantee: keyspace.guarantee,
      label: keyspace.label,
      call: (request, options) => send(() => keyspace.call(request, options)),
      run: (procedure, args, options) =>
        send(() => keyspace.run(procedure, args, options), procedure.name),
      watch: (request, options) => keyspace.watch(request, options),
      status: () => keyspace.status(),
      observe: (listener) => keyspace.observe(listener),
      close: async () => {},
    };
    const logger = { warn: (line: string) => void this.warnings.push(line) };
    this.q = new Quorate(linked, { identity, sessionTtlMs, logger, accept });
  }

  /** Holds requests back until the returned function is called. */
  pause(): () => void {
    const resumed = new Promise<void>((resolve) => (this.#resume = resolve));
    this.before = () => resumed;
    return this.#resume;
  }

  heal(): void {
    this.before = undefined;
    this.#resume();
  }

  /** Refuses requests until the returned function is called. */
  refuse(code: "UNAVAILABLE" | "PERMISSION_DENIED" | "QUOTA"): () => void {
    this.before = () => Promise.reject(fail(code, { object: "link", what: "is cut", remedy: "" }));
    return () => this.heal();
  }
}

export interface TestServer {
  readonly server: Server;
  readonly link: Link;
  readonly url: string;
}

/** One backend with its servers and editors. */
export class Site implements AsyncDisposable {
  readonly q: Quorate;
  readonly #servers: TestServer[] = [];
  readonly #editors: TestEditor[] = [];

  constructor(q: Quorate) {
    this.q = q;
  }

  static async open(url = "memory:"): Promise<Site> {
    return new Site(await connect(url));
  }

  async server(
    hooks: Partial<ServerConfiguration> = {},
    options: ExtensionOptions = {},
  ): Promise<TestServer> {
    const link = new Link(this.q);
    const server = new Server({
      ...{ address: "127.0.0.1", port: 0, quiet: true, stopOnSignals: false, ...hooks },
      extensions: [...(hooks.extensions ?? []), quorateExtension(link.q, options)],
    });
    await server.listen();
    const started = { server, link, url: server.webSocketURL };
    this.#servers.push(started);
    return started;
  }

  editor({ url }: { url: string }, options?: { doc?: Y.Doc; token?: string }): TestEditor {
    const editor = new TestEditor(url, options);
    this.#editors.push(editor);
    return editor;
  }

  async storedText(): Promise<string> {
    return (await yjsDocument(this.q, NAME).read()).getText("text").toJSON();
  }

  async position(): Promise<number> {
    return (await this.q.document(NAME).load()).position;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const editor of this.#editors) editor.close();
    for (const { server, link } of this.#servers) {
      link.heal();
      // A test that fails may leave a direct connection open, for which destroy() would wait.
      for (const document of server.hocuspocus.documents.values()) {
        document.directConnectionsCount = 0;
        await server.hocuspocus.unloadDocument(document);
      }
      await server.destroy();
      await link.q.close();
    }
    await this.q.close();
  }
}
