import { createHash } from "node:crypto";
import * as A from "@automerge/automerge";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { automerge } from "../../../src/replica/documents/automerge.ts";
import type { PastEdit } from "../../../src/replica/documents/engine.ts";

type Doc = A.Doc<Record<string, unknown>>;

const sha256 = (bytes: Uint8Array): Uint8Array => new Uint8Array(createHash("sha256").update(bytes).digest());

/** Authors who write apart, and meet when told to. */
class Writers {
  readonly docs = new Map<string, Doc>();
  readonly written: { readonly by: string; readonly update: Uint8Array }[] = [];

  constructor(first: Record<string, unknown>, ...names: string[]) {
    const start = A.from(first, { actor: "00ff" });
    this.written.push({ by: "start", update: A.save(start) });
    for (const [i, name] of names.entries()) this.docs.set(name, A.clone(start, { actor: `aa0${i}` }));
  }

  write(by: string, change: (draft: Record<string, unknown>) => void): void {
    const doc = A.change(this.docs.get(by) as Doc, { time: 0 }, change);
    this.docs.set(by, doc);
    this.written.push({ by, update: A.getLastLocalChange(doc) as Uint8Array });
  }

  meet(): void {
    for (const name of this.docs.keys())
      for (const [other, theirs] of this.docs)
        if (other !== name) this.docs.set(name, A.merge(this.docs.get(name) as Doc, theirs));
  }

  /** What all have when this author's edits were undone. */
  async without(name: string): Promise<Doc> {
    this.meet();
    const edits = this.written.map(({ by, update }): PastEdit => ({ update, isUndone: by === name }));
    const update = await automerge.undo(edits, sha256);
    expect(await automerge.undo(edits, sha256), "two nodes make it once").toEqual(update);
    if (update) {
      this.written.push({ by: `undo of ${name}`, update });
      for (const [each, doc] of this.docs) this.docs.set(each, A.applyChanges(doc, [update])[0]);
    }
    const [first] = this.docs.values();
    const loaded = A.load<Record<string, unknown>>(A.save(first as Doc));
    for (const doc of this.docs.values())
      expect(A.toJS(doc), "what editors show is what is stored").toEqual(A.toJS(loaded));
    return loaded;
  }
}

const FIRST_LETTER = 0x4e00;

describe("undo of one author's edits in a document of Automerge", () => {
  it("leaves exactly the letters that others wrote and nobody else deleted, in their order", async () => {
    const step = fc.record({
      by: fc.constantFrom("ann", "ben", "eve"),
      at: fc.nat({ max: 40 }),
      removed: fc.nat({ max: 4 }),
      inserted: fc.nat({ max: 4 }),
      meets: fc.boolean(),
    });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 25 }), async (steps) => {
        const writers = new Writers({ text: "" }, "ann", "ben", "eve");
        // Each letter is there once: so it says who wrote it.
        let letter = FIRST_LETTER;
        const writtenByAnn = new Set<string>();
        const deletedByOthers = new Set<string>();
        const all = new Set<string>();
        for (const { by, at, removed, inserted, meets } of steps) {
          const text = String(writers.docs.get(by)?.text);
          const from = Math.min(at, text.length);
          const gone = text.slice(from, from + removed);
          const come = String.fromCharCode(...Array.from({ length: inserted }, () => letter++));
          if (gone + come === "") continue;
          writers.write(by, (draft) => A.splice(draft, ["text"], from, gone.length, come));
          for (const each of come) all.add(each);
          if (by === "ann") for (const each of come) writtenByAnn.add(each);
          else for (const each of gone) deletedByOthers.add(each);
          if (meets) writers.meet();
        }
        writers.meet();
        const before = String(writers.docs.get("ben")?.text);
        const after = String((await writers.without("ann")).text);
        const left = [...all].filter((each) => !writtenByAnn.has(each) && !deletedByOthers.has(each));
        expect([...after].sort()).toEqual(left.sort());
        const stayed = (text: string, other: string): string =>
          [...text].filter((each) => other.includes(each)).join("");
        expect(stayed(after, before)).toBe(stayed(before, after));
      }),
      { numRuns: 60 },
    );
  });

  it("gives fields, lists, counts and formats back as they were, with what others did to them since", async () => {
    const first = {
      title: "Plan",
      text: "tea and cake",
      list: ["a", { done: false }, "c"],
      n: new A.Counter(1),
      kept: { by: "x" },
    };
    const writers = new Writers(first, "ann", "ben");
    const list = (draft: Record<string, unknown>): unknown[] => draft.list as unknown[];
    writers.write("ben", (draft) => {
      (list(draft)[1] as { done: boolean }).done = true;
      A.mark(draft, ["text"], { start: 0, end: 3, expand: "none" }, "bold", true);
    });
    writers.meet();
    writers.write("ann", (draft) => {
      draft.title = "Ann's";
      draft.added = { deep: ["ann"] };
      draft.shared = [];
      A.deleteAt(list(draft), 1);
      A.insertAt(list(draft), 0, "ann");
      (draft.n as A.Counter).increment(5);
      delete draft.kept;
      A.unmark(draft, ["text"], { start: 0, end: 3, expand: "none" }, "bold");
      A.mark(draft, ["text"], { start: 4, end: 7, expand: "none" }, "bold", true);
    });
    writers.meet();
    writers.write("ben", (draft) => {
      list(draft).push("ben");
      (draft.shared as string[]).push("ben");
      (draft.n as A.Counter).increment(2);
    });
    const doc = await writers.without("ann");
    expect(JSON.parse(JSON.stringify(doc))).toEqual({
      title: "Plan",
      text: "tea and cake",
      list: ["a", { done: true }, "c", "ben"],
      n: 3,
      kept: { by: "x" },
      added: {},
      shared: ["ben"],
    });
    expect(A.marks(doc, ["text"])).toEqual([{ name: "bold", value: true, start: 0, end: 3 }]);
    const again = await writers.without("undo of ann");
    expect(JSON.parse(JSON.stringify(again))).toMatchObject({
      title: "Ann's",
      list: ["ann", "a", "c", "ben"],
      n: 8,
      added: { deep: ["ann"] },
    });
    expect(again).not.toHaveProperty("kept");
    expect(A.marks(again, ["text"])).toEqual([{ name: "bold", value: true, start: 4, end: 7 }]);
  });
});
