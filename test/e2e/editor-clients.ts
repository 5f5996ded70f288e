import { Repo } from "@automerge/automerge-repo";
import { WebSocketClientAdapter } from "@automerge/automerge-repo-network-websocket";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import WebSocket from "ws";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { utf8 } from "../../src/kernel/bytes.ts";
import type { Config } from "../../src/runtime/config/types.ts";
import type { Log } from "../../src/runtime/env/env.ts";
import { makeRealEnv } from "../../src/runtime/env/real/env.ts";
import { type Json, makeNode, type Node } from "../api/http/harness.ts";
import { makeTestEnv } from "../api/http/test-env.ts";

// The clients that people have, unchanged, at a node whose disk and clock a test has in its hands.

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };

const ADMIN_TOKEN = "disk.0123456789abcdef0123456789abcdef";
export const ADMIN = { diskTokenHash: () => makeTestEnv().env.sha256(utf8(ADMIN_TOKEN)) };

export interface AutomergeClient {
  readonly repo: Repo;
  readonly adapter: WebSocketClientAdapter;
  /** How often its connection was closed. */
  lost(): number;
  sentBytes(): number;
}

/** What a client did with its connection. */
export class Line {
  /** Code and reason of each time that the node closed it. */
  readonly closed: string[] = [];
  sentBytes = 0;

  /** A WebSocket for one client. */
  get socket(): typeof WebSocket {
    const line = this;
    return class extends WebSocket {
      // biome-ignore lint/suspicious/noExplicitAny: it passes on whatever its parent takes
      constructor(...args: any[]) {
        super(...(args as [string]));
        this.on("error", () => {}); // a client that is closed while it connects takes its listeners off
        this.on("close", (code, reason) => void line.closed.push(`${code} ${reason}`));
      }

      override send(data: Uint8Array, ...rest: never[]): void {
        line.sentBytes += data.byteLength;
        super.send(data, ...rest);
      }
    };
  }
}

export interface Editor {
  readonly doc: Y.Doc;
  readonly text: Y.Text;
  readonly line: Line;
}

/** A node that real clients reach. */
export class Served {
  readonly node: Node;
  readonly #closers: (() => unknown)[] = [];
  #url = "";

  private constructor(node: Node) {
    this.node = node;
  }

  static async start(
    limits: Partial<Config["limits"]> = {},
    options: Parameters<typeof makeNode>[1] = {},
  ): Promise<Served> {
    const served = new Served(makeNode(0, { ...options, limits }));
    const { app, config } = served.node;
    const messageBytes = 4 * config.limits.documentBytes;
    const { network } = makeRealEnv({ log: silentLog });
    const here = { host: "127.0.0.1", port: 0 };
    const listener = await network.serveHttp(
      here,
      app.fetch,
      { ...config.limits, messageBytes },
      app.answer,
      app.sockets,
    );
    served.#url = `ws://127.0.0.1:${listener.local.port}`;
    served.#closers.push(() => listener.close());
    return served;
  }

  async stop(): Promise<void> {
    for (const close of this.#closers.splice(0).reverse()) await close();
  }

  yWebsocket(name: string): Editor & { readonly provider: WebsocketProvider } {
    const [doc, line] = [new Y.Doc(), new Line()];
    // Their types differ in what y-websocket doesn't use.
    const WebSocketPolyfill = line.socket as unknown as typeof globalThis.WebSocket;
    const provider = new WebsocketProvider(`${this.#url}/v1/yjs/notes`, name, doc, {
      WebSocketPolyfill,
      disableBc: true,
    });
    this.#closers.push(() => provider.destroy());
    return { doc, text: doc.getText("text"), line, provider };
  }

  /** Documents on one socket. */
  hocuspocus(...names: string[]): (Editor & { readonly provider: HocuspocusProvider })[] {
    const line = new Line();
    const url = `${this.#url}/v1/hocuspocus/notes`;
    const websocketProvider = new HocuspocusProviderWebsocket({ url, WebSocketPolyfill: line.socket });
    this.#closers.push(() => websocketProvider.destroy());
    return names.map((name) => {
      const doc = new Y.Doc();
      const provider = new HocuspocusProvider({ websocketProvider, name, document: doc });
      provider.attach();
      this.#closers.push(() => provider.destroy());
      return { doc, text: doc.getText("text"), line, provider };
    });
  }

  /** Its adapter makes its WebSocket itself. */
  automergeRepo(query = ""): AutomergeClient {
    let [lost, sentBytes] = [0, 0];
    const adapter = new WebSocketClientAdapter(`${this.#url}/v1/automerge/notes${query}`, 200);
    adapter.on("peer-disconnected", () => {
      lost += 1;
    });
    const send = adapter.send.bind(adapter);
    adapter.send = (message) => {
      if ("data" in message) sentBytes += message.data?.byteLength ?? 0;
      send(message);
    };
    const repo = new Repo({ network: [adapter] });
    this.#closers.push(() => repo.shutdown());
    return { repo, adapter, lost: () => lost, sentBytes: () => sentBytes };
  }

  /** The secret of a token with these rights in all buckets. The node's clients show tokens, and `ADMIN` is its admin. */
  async token(...verbs: readonly string[]): Promise<string> {
    const ask = async (method: string, path: string, data: unknown): Promise<Json> =>
      this.node.json(method, path, data, { headers: { authorization: `Bearer ${ADMIN_TOKEN}` } });
    const role = verbs.join("-");
    await ask("PUT", `/v1/roles/${role}`, { grants: verbs.map((verb) => ({ verb, bucketPrefix: "" })) });
    return (await ask("POST", "/v1/tokens", { roles: [role] })).secret;
  }

  /** A document's JSON on the node's disk. */
  async stored(key: string): Promise<unknown> {
    const { parts } = await this.node.replica.documents.read({ bucket: "notes", key });
    if (parts.length === 0) return null;
    return this.node.json("GET", `/v1/documents/notes/${key}`, undefined, {
      headers: { authorization: `Bearer ${ADMIN_TOKEN}` },
    });
  }
}
