import { spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { existsSync, readFileSync } from "node:fs";
import { connect as connectPlainly, type Socket } from "node:net";
import { join } from "node:path";
import { connect as connectSecurely } from "node:tls";
import { afterAll, beforeAll, expect, it } from "vitest";
import WebSocket from "ws";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { json, until } from "./cluster.ts";
import { type ConfigView, LifeCluster, type LifeNode } from "./life.ts";

// Three regions from `init` and four `join`s, and what somebody sees who listens on all their ports.

const TCPDUMP = ["/usr/bin/tcpdump", "/usr/sbin/tcpdump"].find((path) => existsSync(path));
/** In the names of regions, so that gossip has it; in values, and in a document. */
const CANARY = "canary";
/** Room for all packets of the test, so that none is dropped while tcpdump waits for a processor. */
const BUFFER_KIB = 128 * 1024;
const cluster = new LifeCluster(true);

/** Hears all packets of these ports. */
class Listener {
  readonly #file: string;
  readonly #child;
  said = "";

  /** @param file each listener needs its own: two would overwrite each other's packets */
  constructor(program: string, nodes: readonly LifeNode[], file: string) {
    this.#file = join(cluster.dir, file);
    const ports = nodes.flatMap(({ flags }) =>
      ["client", "gossip", "peer"].map((name) => flags[flags.indexOf(`--${name}.bind`) + 1]?.split(":")[1]),
    );
    const filter = ports.map((port) => `port ${port}`).join(" or ");
    // Without --immediate-mode: with that option, even the smallest packet takes 64 KiB of the buffer.
    this.#child = spawn(program, ["-i", "lo", "-s", "0", "-B", `${BUFFER_KIB}`, "-U", "-w", this.#file, filter]);
    this.#child.stderr.on("data", (bytes) => {
      this.said += bytes;
    });
  }

  get heard(): Buffer {
    return readFileSync(this.#file);
  }

  async end(): Promise<Buffer> {
    const gone = new Promise((resolve) => this.#child.once("close", resolve));
    this.#child.kill("SIGINT");
    await gone;
    // A dropped packet could be the one in plain text.
    expect(this.said).toMatch(/^0 packets dropped by kernel$/m);
    return this.heard;
  }
}

let nodes: LifeNode[];
beforeAll(async () => {
  const eu = await cluster.found(`${CANARY}-eu1`);
  await cluster.autopilot(eu);
  nodes = [eu];
});
afterAll(() => cluster.stopAll());

it.skipIf(!TCPDUMP)("nobody on the way reads what is said (skipped without tcpdump)", async () => {
  const [eu] = nodes as [LifeNode];
  const listener = new Listener(TCPDUMP ?? "", nodes, "packets-of-first");
  await until("tcpdump listens", async () => listener.said.includes("listening on"), 10_000);
  for (const id of ["eu2", "us1", "us2", "ap1"]) nodes.push(await cluster.join(`${CANARY}-${id}`, eu));
  const [, , us, , ap] = nodes as [LifeNode, LifeNode, LifeNode, LifeNode, LifeNode];
  const everywhere = new Listener(TCPDUMP ?? "", nodes, "packets-of-all");
  await until("tcpdump listens", async () => everywhere.said.includes("listening on"), 10_000);

  expect((await fetch(`${us.url}/v1/kv/b/k`, json("PUT", `${CANARY} value`))).status).toBe(204);
  const read = async (): Promise<string> => (await fetch(`${ap.url}/v1/kv/b/k`)).text();
  await until("it is read in another region", async () => (await read()) === `"${CANARY} value"`, 20_000);
  const token = readFileSync(join(ap.dataDir, "admin-token"), "utf8").trim();
  expect((await fetch(`${ap.url}/v1/login`, json("POST", { token }, { origin: ap.url }))).status).toBe(200);
  await edit(us, ap);

  // So that silence of a listener is not taken for encryption. A listener that has this request has all earlier packets, too.
  await fetch(eu.url.replace("https", "http"), { headers: { "x-plain": "what-anybody-can-read" } });
  for (const one of [listener, everywhere])
    await until("the plain request is heard", async () => one.heard.includes("what-anybody-can-read"), 10_000);
  const heard = [await listener.end(), await everywhere.end()];
  const secret = token.split(".")[1] ?? "";
  for (const bytes of heard) expect([bytes.includes(CANARY), bytes.includes(secret)]).toEqual([false, false]);
});

it("strangers get nowhere at any port, are told why, and change nothing", async () => {
  const [eu] = nodes as [LifeNode];
  const portOf = (name: string): number => Number(eu.flags[eu.flags.indexOf(`--${name}.bind`) + 1]?.split(":")[1]);
  // Votes still go round among five new members, and each change of them counts up the version.
  const state = async (): Promise<unknown> => {
    const ask = async <T>(path: string): Promise<T> => (await (await fetch(`${eu.url}${path}`)).json()) as T;
    const { digest } = await ask<{ digest: string }>("/cluster/sync/status");
    const { config } = await ask<ConfigView>("/v1/config");
    const { tokens } = await ask<{ tokens: unknown[] }>("/v1/tokens");
    return { digest, members: Object.keys(config.members).sort(), policies: config.policies, tokens };
  };
  const before = await state();

  const plain = await fetch(`http://127.0.0.1:${portOf("client")}/v1/kv/b/k`, json("PUT", 1));
  expect([plain.status, await plain.json()]).toMatchObject([400, { type: "https-only" }]);
  const foreign = await fetch(`${eu.url}/v1/kv/b/k`, json("PUT", 1, { origin: "https://evil.example" }));
  expect([foreign.status, await foreign.json()]).toMatchObject([403, { type: "foreign-origin" }]);
  const ca = readFileSync(cluster.authority);
  const status = await new Promise((resolve, reject) => {
    const socket = new WebSocket(`${eu.url.replace("https", "wss")}/v1/yjs/notes/today`, { ca });
    socket
      .on("unexpected-response", (_, { statusCode }) => resolve(statusCode))
      .on("open", () => reject(new Error("open")));
    socket.on("error", () => {}); // comes with it
  });
  expect(status).toBe(401);
  // Who shows no certificate, or speaks no TLS, hears at most what is wrong with its bytes.
  for (const connect of [
    () => connectSecurely({ port: portOf("peer"), host: "127.0.0.1", ca, checkServerIdentity: () => undefined }),
    () => connectPlainly({ port: portOf("peer"), host: "127.0.0.1" }),
    () => connectPlainly({ port: portOf("gossip"), host: "127.0.0.1" }),
  ])
    expect(await said(connect())).not.toMatch(/canary|birds|nothing ended it/);
  const udp = createSocket("udp4");
  await new Promise((resolve) => udp.send("a packet in the clear", portOf("gossip"), "127.0.0.1", resolve));
  udp.close();

  expect(await state()).toEqual(before);
});

/** What comes back for a greeting, until the other side ends it. */
function said(socket: Socket): Promise<string> {
  let text = "";
  socket.on("data", (bytes) => {
    text += bytes.toString("latin1");
  });
  socket.on("error", () => {}).write(Buffer.from("a greeting in no protocol that is spoken here\r\n\r\n"));
  return new Promise(
    (resolve) => void socket.on("close", () => resolve(text)).setTimeout(60_000, () => resolve("nothing ended it")),
  );
}

/** Somebody types at one node, and somebody else reads it at another. */
async function edit(here: LifeNode, there: LifeNode): Promise<void> {
  const ca = readFileSync(cluster.authority);
  class TrustingSocket extends WebSocket {
    constructor(url: string, protocols?: string[]) {
      super(url, protocols, { ca });
    }
  }
  const open = ({ url, dataDir }: LifeNode) => {
    const document = new Y.Doc();
    const provider = new WebsocketProvider(`${url.replace("https", "wss")}/v1/yjs/notes`, "today", document, {
      WebSocketPolyfill: TrustingSocket as unknown as typeof globalThis.WebSocket,
      disableBc: true,
      params: { access_token: readFileSync(join(dataDir, "admin-token"), "utf8").trim() },
    });
    return { text: document.getText("text"), provider };
  };
  const [writer, reader] = [open(here), open(there)];
  writer.text.insert(0, `${CANARY} text`);
  await until("it is read elsewhere", async () => String(reader.text) === `${CANARY} text`, 20_000);
  for (const { provider } of [writer, reader]) provider.destroy();
}
