import { webcrypto } from "node:crypto";
import * as A from "@automerge/automerge";
import { expect, test } from "vitest";
import * as Y from "yjs";
import { openApp, type TestApp } from "../../api/http/open-app.ts";
// Loaded before virtual time begins: nodes load them when they first need them.
import "../../../src/replica/documents/automerge.ts";
import "../../../src/replica/documents/yjs.ts";
import { DocumentCompaction } from "../../../src/replica/documents/compaction.ts";
import { Documents } from "../../../src/replica/documents/documents.ts";
import { engineOf } from "../../../src/replica/documents/engines.ts";
import { Hub } from "../../../src/replica/documents/hub.ts";
import type { Viewer } from "../../../src/replica/documents/room.ts";
import { makeNode } from "../../api/http/harness.ts";
import { type Member, ReplicaCluster } from "../cluster.ts";

const KEY = { bucket: "notes", key: "today" };

/** A text that somebody has open. */
interface Editor {
  text(): string;
  splice(at: number, removed: number, inserted: string): void;
  follow(update: Uint8Array): void;
}

function yjsEditor(send: (update: Uint8Array) => void): Editor {
  const doc = new Y.Doc();
  doc.on("update", (update: Uint8Array, from: unknown) => {
    if (from !== "node") send(update);
  });
  const text = doc.getText("t");
  return {
    text: () => text.toString(),
    splice: (at, removed, inserted) => {
      if (inserted !== "") text.insert(at, inserted);
      if (removed > 0) text.delete(at + inserted.length, removed);
    },
    follow: (update) => Y.applyUpdate(doc, update, "node"),
  };
}

let editors = 0;
/** The same field for all, as an application begins its documents. */
const BEGUN = A.getLastLocalChange(A.from({ t: "" }, { actor: "00ff" })) as Uint8Array;

function automergeEditor(send: (update: Uint8Array) => void): Editor {
  let doc = A.loadIncremental(A.init<{ t: string }>({ actor: `aa0${editors++}` }), BEGUN);
  return {
    text: () => doc.t,
    splice: (at, removed, inserted) => {
      doc = A.change(doc, { time: 0 }, (draft) => A.splice(draft, ["t"], at, removed, inserted));
      send(A.saveSince(doc, []));
    },
    follow: (update) => {
      doc = A.loadIncremental(doc, update);
    },
  };
}

test.each([
  ["yjs", yjsEditor],
  ["automerge", automergeEditor],
] as const)(
  "undo of one author's hour in a document of %s: the other's text stays, and every open editor follows, in all regions",
  async (engine, open) => {
    const cluster = new ReplicaCluster(7, ["eu", "us", "ap"]);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      // Automerge draws an author before it takes the one that it is given. The end of the run undoes this. A spy would put the
      // simulation's guard back for good, when a later file of this process restores all mocks.
      webcrypto.getRandomValues = (bytes) => bytes;
      const nodes = new Map<string, { documents: Documents; app: TestApp }>();
      for (const [name, { node, replica }] of cluster.members) {
        const { deps } = makeNode();
        const documents = new Documents({
          replica,
          timers: node.env.timers,
          account: node.env.account,
          limits: deps.config.limits,
        });
        const hub = new Hub({ documents, replica, clock: node.env.clock });
        nodes.set(name, { documents, app: openApp({ ...deps, replica, documents, hub, env: node.env }) });
      }
      const edit = async (at: string, author: string): Promise<Editor & { saved: () => Promise<unknown> }> => {
        const room = await nodes.get(at)?.documents.open(KEY, engine);
        if (!room) throw new Error(`${at} was not started`);
        const sent: Promise<unknown>[] = [];
        const editor = open((update) => sent.push(room.edit(update, { author }, viewer)));
        const viewer: Viewer = { onUpdate: editor.follow, onClosed: () => {} };
        const now = await room.since();
        if (now) viewer.onUpdate(now);
        room.join(viewer);
        return { ...editor, saved: () => Promise.all(sent.splice(0)) };
      };
      const editors = [await edit("eu", "ann"), await edit("ap", "ben"), await edit("us", "eve")] as const;
      const [ann, ben] = editors;
      const same = (): boolean => new Set(editors.map(({ text }) => text())).size === 1;
      const met = async (length: number): Promise<void> => {
        await Promise.all(editors.map(({ saved }) => saved()));
        await cluster.until(() => same() && ann.text().length === length, "one text in all editors");
      };
      ann.splice(0, 0, "Plan. ");
      await met(6);
      await cluster.kernel.sleep(60_000);
      const from = new Date(cluster.members.get("eu")?.node.env.clock.wallMs() ?? 0).toISOString();
      ben.splice(6, 0, "Ben: tea. ");
      await met(16);
      ann.splice(16, 0, "Ann: none. ");
      ann.splice(11, 4, "");
      await met(23);
      ben.splice(23, 0, "Ben: two.");
      await met(32);
      expect(ann.text()).toBe("Plan. Ben:  Ann: none. Ben: two.");
      const undo = (query: string): Promise<Response> | undefined =>
        nodes.get("us")?.app.fetch(
          new Request(`http://localhost/v1/documents/notes/today/undo${query}`, {
            method: "POST",
            headers: { "content-type": "application/json" },
            body: JSON.stringify({ author: "ann", from }),
          }),
        );
      const left = "Plan. Ben: tea. Ben: two.";
      expect(await (await undo("?dryRun"))?.json()).toMatchObject({ shown: { t: left } });
      expect(ann.text().length).toBe(32);
      expect((await undo(""))?.status).toBe(200);
      await met(left.length);
      expect(editors.map(({ text }) => text())).toEqual([left, left, left]);
      await cluster.converged();

      // What is older than the history is folded, and of nobody in particular.
      for (const letter of "abcde") {
        ben.splice(0, 0, letter);
        await Promise.all([ben.saved(), cluster.kernel.sleep(100)]);
      }
      await cluster.converged();
      await cluster.kernel.sleep(5_000);
      const { node, replica } = cluster.members.get("us") as Member;
      const { documents } = nodes.get("us") as { documents: Documents };
      const { env } = node;
      await new DocumentCompaction({ ...env, replica, replication: { historyMs: 0 }, engines: { engineOf } }).fold(KEY);
      const { deps } = makeNode();
      const config = { ...deps.config, replication: { ...deps.config.replication, historyMs: 0 } };
      const app = openApp({ ...deps, replica, documents, env, config });
      const history = await app.fetch(new Request("http://localhost/v1/documents/notes/today/history"));
      expect(await history.json()).toMatchObject({ edits: [{ author: null, region: null }] });
    });
    expect(cluster.failures).toEqual([]);
  },
);
