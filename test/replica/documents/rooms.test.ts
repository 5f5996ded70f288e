import { describe, expect, it } from "vitest";
import * as Y from "yjs";
import { Documents } from "../../../src/replica/documents/documents.ts";
// Loaded before virtual time begins: nodes load it when they first need it.
import "../../../src/replica/documents/yjs.ts";
import type { Room, Viewer } from "../../../src/replica/documents/room.ts";
import { del, type Member, MIB, ReplicaCluster } from "../cluster.ts";

const KEY = { bucket: "test", key: "notes/today" };
const ANN = { author: "ann" };
const LIMITS = { documentBytes: 8 * MIB, openDocuments: 100 };

/** An editor: a document of its own, which sends what it writes and takes what its room shows. */
class Client implements Viewer {
  readonly doc = new Y.Doc();
  readonly #sent: Promise<unknown>[] = [];
  #room: Room | null = null;
  #leave: () => void = () => {};

  constructor() {
    this.doc.on("update", (update: Uint8Array, origin: unknown) => {
      if (origin !== this && this.#room) this.#sent.push(this.#room.edit(update, ANN, this));
    });
  }

  /** As the protocols have it: each side sends what the other lacks. */
  async connect(documents: Documents): Promise<this> {
    const room = await documents.open(KEY, "yjs");
    this.#leave = room.join(this);
    const lacking = await room.since(Y.encodeStateVector(this.doc));
    const has = await room.since();
    if (lacking) this.onUpdate(lacking);
    this.#room = room;
    await room.edit(Y.encodeStateAsUpdate(this.doc, has ? Y.encodeStateVectorFromUpdate(has) : undefined), ANN, this);
    return this;
  }

  disconnect(): void {
    this.#leave();
    this.#room = null;
  }

  onUpdate(update: Uint8Array): void {
    Y.applyUpdate(this.doc, update, this);
  }

  onClosed(): void {
    this.#room = null;
  }

  get text(): string {
    return this.doc.getText("t").toString();
  }

  async type(text: string, at = this.text.length): Promise<void> {
    this.doc.getText("t").insert(at, text);
    await Promise.all(this.#sent.splice(0));
  }
}

describe("documents of Yjs in three regions", () => {
  let cluster: ReplicaCluster;
  const services = new Map<string, Documents>();

  async function play(seed: number, body: () => Promise<void>, replication = {}): Promise<void> {
    cluster = new ReplicaCluster(seed, ["eu", "us", "ap"], replication);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      for (const [name, { node, replica }] of cluster.members) {
        services.set(
          name,
          new Documents({ replica, timers: node.env.timers, account: node.env.account, limits: LIMITS }),
        );
      }
      await body();
    });
    expect(cluster.failures).toEqual([]);
  }
  const at = (name: string): Documents => services.get(name) as Documents;
  const gone = async (): Promise<void> =>
    cluster.until(() => cluster.at("eu").status().records === 0 && cluster.at("ap").status().records === 0, "deleted");

  it("meet in all open editors, and each late one gets the whole", () =>
    play(1, async () => {
      const [ann, ben] = [await new Client().connect(at("eu")), await new Client().connect(at("ap"))];
      await Promise.all([ann.type("tea "), ben.type("bread ")]);
      await cluster.until(() => ann.text.length === 10 && ann.text === ben.text, "one text in both editors");
      await cluster.converged();
      const late = await new Client().connect(at("us"));
      expect(late.text).toBe(ann.text);
    }));

  it("a deletion takes what it had seen, also from editors that are still open and connect again", () =>
    play(2, async () => {
      const [ann, idle] = [await new Client().connect(at("eu")), await new Client().connect(at("ap"))];
      await ann.type("old");
      await cluster.until(() => idle.text === "old", "the text at ap");
      await cluster.converged();
      await cluster.at("us").write({ ...del(KEY.key), bucket: KEY.bucket });
      await gone();
      idle.disconnect();
      await idle.connect(at("ap"));
      expect(cluster.at("ap").status().records).toBe(0);
      expect((await new Client().connect(at("eu"))).text).toBe("");
    }));

  it("an edit that a deletion had not seen keeps the document, whole", () =>
    play(3, async () => {
      const [ann, ben] = [await new Client().connect(at("eu")), await new Client().connect(at("ap"))];
      await ann.type("minutes");
      await cluster.until(() => ben.text === "minutes", "the text at ap");
      await Promise.all([cluster.at("eu").write({ ...del(KEY.key), bucket: KEY.bucket }), ben.type("!")]);
      await cluster.converged();
      expect((await new Client().connect(at("eu"))).text).toBe("minutes!");
      expect((await new Client().connect(at("us"))).text).toBe("minutes!");
      await ann.type("?");
      await cluster.until(() => ben.text.includes("?"), "an edit of the one whose document was deleted here");
      await cluster.converged();
      const cid = await new Client().connect(at("ap"));
      cid.doc.getText("heading").insert(0, "May"); // builds on nothing that stands in the text
      await Promise.all([cluster.at("eu").write({ ...del(KEY.key), bucket: KEY.bucket }), cid.type("")]);
      await cluster.converged();
      expect((await new Client().connect(at("eu"))).text).toBe(ben.text);
    }));

  it("what a deletion had seen goes also where another edit keeps the document, from open editors' nodes too", () =>
    play(7, async () => {
      const ann = await new Client().connect(at("eu"));
      await ann.type("minutes");
      await cluster.converged();
      const ben = await new Client().connect(at("ap"));
      for (const other of ["eu", "us"]) cluster.kernel.cut("ap", other);
      await Promise.all([ann.type(" of ann"), ben.type("!", 0)]);
      await cluster.until(() => cluster.at("us").status().digest === cluster.at("eu").status().digest, "seen at us");
      await cluster.at("us").write({ ...del(KEY.key), bucket: KEY.bucket });
      cluster.kernel.heal();
      await cluster.converged();
      const texts = async (): Promise<string[]> =>
        Promise.all(["eu", "us", "ap"].map(async (name) => (await new Client().connect(at(name))).text));
      expect(await texts()).toEqual(["!minutes", "!minutes", "!minutes"]);
      ann.disconnect();
      await ann.connect(at("eu"));
      expect(await texts(), "nobody edited what was deleted").toEqual(["!minutes", "!minutes", "!minutes"]);
      await ann.type(".");
      await cluster.converged();
      expect(await texts()).toEqual(["!minutes of ann.", "!minutes of ann.", "!minutes of ann."]);
    }));

  it("an edit of a deleted document by an open editor brings it back, whole", () =>
    play(4, async () => {
      const ann = await new Client().connect(at("eu"));
      await ann.type("draft");
      await cluster.converged();
      await cluster.at("us").write({ ...del(KEY.key), bucket: KEY.bucket });
      await gone();
      await ann.type(" two");
      await cluster.converged();
      expect((await new Client().connect(at("ap"))).text).toBe("draft two");
      // What stood there before is not hers now: an undo of her edit would take it.
      const { parts } = await cluster.at("ap").documents.read(KEY);
      const sizes = new Map(parts.map(({ stamp, update }) => [stamp.author, update.length]));
      expect([...sizes.keys()]).toEqual(["starling", "ann"]);
      expect(parts.at(-1)?.extends).toHaveLength(1);
    }));

  it("what was deleted stays away from a new document at its key, also when an old editor connects after a restart", () =>
    play(6, async () => {
      const idle = await new Client().connect(at("ap"));
      await idle.type("old");
      await cluster.converged();
      idle.disconnect();
      await cluster.at("ap").write({ ...del(KEY.key), bucket: KEY.bucket });
      await gone();
      await (await new Client().connect(at("ap"))).type("new");
      await cluster.converged();
      const { node, replica } = cluster.members.get("ap") as Member;
      const again = new Documents({ replica, timers: node.env.timers, account: node.env.account, limits: LIMITS });
      await idle.connect(again);
      expect((await new Client().connect(again)).text).toBe("new");
    }));

  it("an open, deleted document doesn't show deleted parts that come with a snapshot", () =>
    play(
      8,
      async () => {
        const remove = () => cluster.at("eu").write({ ...del(KEY.key), bucket: KEY.bucket });
        const idle = await new Client().connect(at("ap"));
        await idle.type("old");
        await cluster.converged();
        await remove();
        await gone();
        for (const other of ["eu", "us"]) cluster.kernel.cut("ap", other);
        await (await new Client().connect(at("eu"))).type("secret");
        await remove();
        await (await new Client().connect(at("eu"))).type("new"); // a snapshot has only the leaves that differ
        await cluster.kernel.sleep(20_000);
        for (const name of ["eu", "us"]) await cluster.at(name).cutLog();
        cluster.kernel.heal();
        await cluster.converged();
        expect((await cluster.at("ap").documents.all(KEY)).size, "the deleted parts are stored too").toBe(3);
        expect((await new Client().connect(at("ap"))).text).toBe("new");
        expect(["oldnew", "newold"]).toContain(idle.text);
      },
      { historyMs: 2_000 },
    ));

  it("an update that builds on what isn't here is refused, and so is one with an impossible clock", () =>
    play(5, async () => {
      const room = await at("eu").open(KEY, "yjs");
      const doc = new Y.Doc();
      doc.getText("t").insert(0, "a");
      const first = Y.encodeStateVector(doc);
      doc.getText("t").insert(1, "b");
      await expect(room.edit(Y.encodeStateAsUpdate(doc, first), ANN)).rejects.toMatchObject({ slug: "no-base" });
      // One struct of client 7 that claims 2^50 deleted characters.
      const hostile = Uint8Array.of(1, 1, 7, 0, 0, 128, 128, 128, 128, 128, 128, 128, 2, 0);
      await expect(room.edit(hostile, ANN)).rejects.toMatchObject({ slug: "bad-update" });
      await expect(room.edit(Uint8Array.of(1, 2, 3), ANN)).rejects.toMatchObject({ slug: "bad-update" });
      expect(cluster.at("eu").status().records).toBe(0);
    }));
});
