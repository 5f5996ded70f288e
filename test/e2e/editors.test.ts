import { randomBytes } from "node:crypto";
import { type DocHandle, Repo } from "@automerge/automerge-repo";
import { WebSocketClientAdapter } from "@automerge/automerge-repo-network-websocket";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { afterAll, beforeAll, expect, test } from "vitest";
import WebSocket from "ws";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { RealCluster } from "./cluster.ts";
import { tries } from "./tried-clients.ts";

// The clients that people have, unchanged, in two regions.

/** E2E_EDITORS_CUT_MS=60000 cuts for a minute, E2E_EDITORS_KILLS=100 kills a hundred times. */
const CUT_MS = Number(process.env.E2E_EDITORS_CUT_MS ?? 1_000);
const KILLS = Number(process.env.E2E_EDITORS_KILLS ?? 1);
const REGIONS = ["eu", "us"] as const;

const { works } = tries("y-websocket", "Hocuspocus provider", "automerge-repo");

interface Note {
  text: string;
  marks: Record<string, boolean>;
}

let cluster: RealCluster;
const closers: (() => unknown)[] = [];

beforeAll(async () => {
  cluster = await RealCluster.make(REGIONS);
  await cluster.startAll();
});
afterAll(async () => {
  await closeClients();
  await cluster.stopAll();
});

/** A client that is closed while it connects takes its listeners off its socket, which then still reports the node's end. */
class Socket extends WebSocket {
  constructor(...args: ConstructorParameters<typeof WebSocket>) {
    super(...args);
    this.on("error", () => {});
  }
}

/** Before nodes are killed: the clients connect again and again. */
async function closeClients(): Promise<void> {
  for (const close of closers.splice(0)) await close();
}

const socketOf = (name: string, path: string): string => `${cluster.node(name).url.replace("http", "ws")}${path}`;

function yWebsocket(region: string, name = "today"): Y.Text {
  const doc = new Y.Doc();
  // Their types differ in what y-websocket doesn't use.
  const WebSocketPolyfill = Socket as unknown as typeof globalThis.WebSocket;
  const provider = new WebsocketProvider(socketOf(region, "/v1/yjs/notes"), name, doc, {
    WebSocketPolyfill,
    disableBc: true,
  });
  closers.push(() => provider.destroy());
  return doc.getText("text");
}

function hocuspocus(region: string, name = "today"): { readonly text: Y.Text; readonly provider: HocuspocusProvider } {
  const document = new Y.Doc();
  const url = socketOf(region, "/v1/hocuspocus/notes");
  const websocketProvider = new HocuspocusProviderWebsocket({ url, WebSocketPolyfill: Socket });
  const provider = new HocuspocusProvider({ websocketProvider, name, document });
  provider.attach();
  closers.push(() => {
    provider.destroy();
    websocketProvider.destroy();
  });
  return { text: document.getText("text"), provider };
}

function automergeRepo(region: string): Repo {
  const repo = new Repo({ network: [new WebSocketClientAdapter(socketOf(region, "/v1/automerge/notes"))] });
  closers.push(() => repo.shutdown());
  return repo;
}

const isThere = (region: string, id: string): Promise<void> =>
  expect
    .poll(async () => (await fetch(`${cluster.node(region).url}/v1/documents/notes/automerge/${id}`)).status, {
      timeout: 30_000,
    })
    .toBe(200);

test("each kind on each side of a full cut goes on writing; then all show the same", async () => {
  const texts = REGIONS.flatMap((region) => [yWebsocket(region), hocuspocus(region).text]);
  const [first] = texts;
  first?.insert(0, "start.");
  await expect.poll(() => texts.map(String), { timeout: 30_000 }).toEqual(texts.map(() => "start."));

  const repos = REGIONS.map(automergeRepo);
  const made = repos[0]?.create<Note>({ text: "start", marks: {} }) as DocHandle<Note>;
  for (const region of REGIONS) await isThere(region, made.documentId);
  const notes = await Promise.all(repos.map((repo) => repo.find<Note>(made.url)));

  await cluster.network({ cut: [["eu", "us"]] });
  const words = texts.map((_, i) => ` word${i}`);
  for (const [i, text] of texts.entries()) text.insert(text.length, words[i] ?? "");
  for (const [i, note] of notes.entries())
    note.change((doc) => {
      doc.marks[REGIONS[i] ?? ""] = true;
    });
  await new Promise((resolve) => setTimeout(resolve, CUT_MS));
  expect(String(texts[0])).not.toContain("word3");
  expect(notes[0]?.doc().marks).toEqual({ eu: true });

  await cluster.network({ cut: [] });
  const healedMs = performance.now();
  await expect
    .poll(() => texts.every((text) => words.every((word) => String(text).includes(word))), {
      timeout: 60_000,
      interval: 20,
    })
    .toBe(true);
  console.log(`all four show all ${Math.round(performance.now() - healedMs)} ms after the cut healed`);
  expect(new Set(texts.map(String)).size).toBe(1);
  for (const note of notes)
    await expect.poll(() => note.doc().marks, { timeout: 30_000 }).toEqual({ eu: true, us: true });
  works("edits continue while regions are cut off and are merged afterwards");
  await cluster.converged();
  await closeClients();
}, 240_000);

test("a client of each kind may come with a document of several MiB", async () => {
  const bytes = new Uint8Array(randomBytes(3 * 2 ** 20));
  const docs = [yWebsocket("eu", "large").doc, hocuspocus("eu", "larger").text.doc];
  for (const doc of docs) doc?.getMap("files").set("one", bytes);
  const made = automergeRepo("eu").create({ bytes });
  for (const key of ["large", "larger", `automerge/${made.documentId}`])
    await expect
      .poll(
        async () => {
          const accept = "application/vnd.yjs.update, application/vnd.automerge";
          const answer = await fetch(`${cluster.node("eu").url}/v1/documents/notes/${key}`, { headers: { accept } });
          return (await answer.arrayBuffer()).byteLength;
        },
        { timeout: 30_000, interval: 500 },
      )
      .toBeGreaterThan(bytes.length);
  works("documents of several MiB");
  await closeClients();
});

test(`an edit that was acknowledged is there after kill -9, ${KILLS} of ${KILLS} times`, async () => {
  const kept: string[] = [];
  for (let n = 0; n < KILLS; n++) {
    const { text, provider } = hocuspocus("us", `killed-${n}`);
    await expect.poll(() => provider.isSynced, { timeout: 30_000, interval: 5 }).toBe(true);
    text.insert(0, `edit ${n}`);
    await expect.poll(() => provider.hasUnsyncedChanges, { timeout: 30_000, interval: 1 }).toBe(false);
    await cluster.kill("us");
    // The client is gone, too: only the disk knows.
    await closeClients();
    await cluster.start("us");
    const answer = await fetch(`${cluster.node("us").url}/v1/documents/notes/killed-${n}?field=text`, {
      headers: { accept: "text/plain" },
    });
    kept.push(await answer.text());
  }
  expect(kept).toEqual(Array.from({ length: KILLS }, (_, n) => `edit ${n}`));
  works("shows when edits are safe on disk", "Hocuspocus provider");
}, 900_000);
