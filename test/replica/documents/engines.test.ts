import { createHash } from "node:crypto";
import * as A from "@automerge/automerge";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import * as Y from "yjs";
import { isWellFormed } from "../../../src/kernel/bytes.ts";
import { automerge } from "../../../src/replica/documents/automerge.ts";
import { textEdits } from "../../../src/replica/documents/text-diff.ts";
import { yjs } from "../../../src/replica/documents/yjs.ts";

const sha256 = (bytes: Uint8Array): Uint8Array => new Uint8Array(createHash("sha256").update(bytes).digest());

/** Editors that follow each other at once, and what each of them wrote. */
function editors(...names: string[]): { docs: Map<string, Y.Doc>; written: { by: string; update: Uint8Array }[] } {
  const docs = new Map(names.map((name) => [name, new Y.Doc()]));
  const written: { by: string; update: Uint8Array }[] = [];
  for (const [by, doc] of docs)
    doc.on("update", (update: Uint8Array, from: unknown) => {
      if (from === "others") return;
      written.push({ by, update });
      for (const other of docs.values()) if (other !== doc) Y.applyUpdate(other, update, "others");
    });
  return { docs, written };
}

async function opened(doc: Y.Doc): ReturnType<typeof yjs.open> {
  return yjs.open([Y.encodeStateAsUpdate(doc)]);
}

async function rewritten(doc: Y.Doc, text: string): Promise<Uint8Array> {
  const update = await (await opened(doc)).rewrite(text, { sha256 });
  if (!update) throw new Error("it changed nothing");
  return update;
}

describe("a text put in the place of another", () => {
  it("changes only what differs, by whole characters", async () => {
    const text = fc.array(fc.constantFrom("a", "b ", "word", "\n", "👍", "👎", "é", ". "), { maxLength: 60 });
    await fc.assert(
      fc.property(text, text, (one, two) => {
        const [before, after] = [one.join(""), two.join("")];
        let made = before;
        for (const { at, removed, inserted } of textEdits(before, after).reverse()) {
          expect(made.slice(at, at + removed.length)).toBe(removed);
          expect(isWellFormed(removed + inserted)).toBe(true);
          made = made.slice(0, at) + inserted + made.slice(at + removed.length);
        }
        expect(made).toBe(after);
      }),
    );
    expect(textEdits("one two three\nfour", "one 2 three\nfour!")).toEqual([
      { at: 4, removed: "two", inserted: "2" },
      { at: 18, removed: "", inserted: "!" },
    ]);
    const lines = "\n".repeat(2 ** 20);
    expect(textEdits(`${lines}one${lines}`, `${lines}two${lines}`)).toEqual([
      { at: lines.length, removed: "one", inserted: "two" },
    ]);
  });

  it("leaves what others write elsewhere meanwhile, formats, and things between the letters", async () => {
    const doc = new Y.Doc();
    const text = doc.getText("t");
    text.insert(0, "one ");
    text.insert(4, "two", { bold: true });
    text.insertEmbed(7, { image: "x" });
    text.insert(8, " three");
    const update = await rewritten(doc, "one deux three four");
    text.insert(0, "zero ");
    Y.applyUpdate(doc, update);
    expect(text.toDelta()).toEqual([
      { insert: "zero one " },
      { insert: "deux", attributes: { bold: true } },
      { insert: { image: "x" } },
      { insert: " three four" },
    ]);
  });

  it("is there once when two nodes put it into the same document without knowing of each other", async () => {
    const empty = new Y.Doc();
    const [one, two, other] = [
      await rewritten(empty, "agenda"),
      await rewritten(empty, "agenda"),
      await rewritten(empty, "minutes"),
    ];
    const both = await yjs.open([one, two]);
    expect(await both.text()).toBe("agenda");
    const doc = await yjs.open([one, other]);
    expect((await doc.text()).length).toBe("agendaminutes".length);
  });
});

describe("a text put into a document of Automerge", () => {
  it("leaves what others write elsewhere meanwhile, and is there once when two nodes put it", async () => {
    const first = A.from({ body: "one 👍 two" }, { actor: "aa" });
    const open = await automerge.open([A.save(first)]);
    const put = async (text: string): Promise<Uint8Array> => (await open.rewrite(text, { sha256 })) as Uint8Array;
    const [one, same] = [await put("one 👍 2"), await put("one 👍 2")];
    expect(same).toEqual(one);
    const other = A.change(first, { time: 0 }, (doc) => A.splice(doc, ["body"], 0, 0, "zero "));
    await open.apply(A.getLastLocalChange(other) as Uint8Array);
    await open.apply(one);
    expect(await open.apply(same)).toBeNull();
    expect(await open.text()).toBe("zero one 👍 2");
    expect(await open.rewrite("zero one 👍 2", { sha256 })).toBeNull();
  });
});

describe("undo of one author's edits", () => {
  it("takes what they inserted, brings back what they deleted, and leaves the other's text", async () => {
    const { docs, written } = editors("ann", "ben");
    const [ann, ben] = [...docs.values()].map((doc) => doc.getText("t"));
    ben?.insert(0, "Ben was here.");
    ann?.insert(0, "Ann says: ");
    ann?.delete(10, 4);
    ben?.insert(4, "!");
    expect(ben?.toString()).toBe("Ann !says: was here.");
    const edits = written.map(({ by, update }) => ({ update, isUndone: by === "ann" }));
    const update = await yjs.undo(edits, sha256);
    for (const doc of docs.values()) Y.applyUpdate(doc, update as Uint8Array, "others");
    expect([ann?.toString(), ben?.toString()]).toEqual(["!Ben was here.", "!Ben was here."]);
  });

  it("works on paragraphs too, also in editors that keep nothing of what was deleted", async () => {
    const { docs, written } = editors("ann", "ben");
    const [ann, ben] = [...docs.values()].map((doc) => doc.getXmlFragment("p"));
    const paragraph = (text: string): Y.XmlElement => {
      const element = new Y.XmlElement("p");
      element.insert(0, [new Y.XmlText(text)]);
      return element;
    };
    ben?.insert(0, [paragraph("one"), paragraph("two")]);
    ann?.delete(0, 1);
    ann?.insert(1, [paragraph("three")]);
    const edits = written.map(({ by, update }) => ({ update, isUndone: by === "ann" }));
    const update = await yjs.undo(edits, sha256);
    for (const doc of docs.values()) Y.applyUpdate(doc, update as Uint8Array, "others");
    expect([ann?.toString(), ben?.toString()]).toEqual(["<p>one</p><p>two</p>", "<p>one</p><p>two</p>"]);
  });
});

describe("a document of Yjs", () => {
  it("is refused where it would nest so deep that deleting it overflows the stack", async () => {
    const doc = new Y.Doc();
    doc.transact(() => {
      let map = doc.getMap<Y.Map<unknown>>("m") as Y.Map<unknown>;
      for (let i = 0; i < 600; i++) {
        const inner = new Y.Map<unknown>();
        map.set("in", inner);
        map = inner;
      }
    });
    const open = await yjs.open([]);
    await expect(open.apply(Y.encodeStateAsUpdate(doc))).rejects.toMatchObject({ slug: "too-deep" });
    expect(await open.json()).toEqual({});
    const wide = new Y.Doc();
    wide.transact(() => wide.getArray("a").push(Array.from({ length: 900 }, () => new Y.Map([["x", 1]]))));
    await open.apply(Y.encodeStateAsUpdate(wide));
    expect(await open.json()).toMatchObject({ a: { length: 900 } });
  });

  it("shows a field as what it holds now, whatever it held when somebody looked before", async () => {
    const doc = new Y.Doc();
    doc.getArray("list").push(["x"]);
    doc.getArray("list").delete(0, 1);
    const open = await opened(doc);
    expect(await open.json()).toEqual({ list: "" });
    doc.getArray("list").push([1, { two: 3n }]);
    await open.apply(Y.encodeStateAsUpdate(doc));
    expect(await open.json()).toEqual({ list: [1, { two: 3n }] });
  });
});
