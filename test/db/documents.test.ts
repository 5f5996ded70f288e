import { describe, expect, test } from "vitest";
import * as Y from "yjs";
import { fromUtf8 } from "../../src/core/kernel/bytes.ts";
import { toJson } from "../../src/db/values/json.ts";
import { Principal } from "../../src/security/auth/principal.ts";
import { contextWith, SETUPS } from "./setups.ts";

const KEY = { bucket: "b", key: "notes" };
const AS_TEXT = { ...KEY, form: "text" } as const;
const by = (name: string) => contextWith({ caller: new Principal(name, null) });

describe.each(SETUPS)("documents $name", ({ open }) => {
  test("a text is written, read, listed in the history and undone", async () => {
    const { documents } = open().db;
    expect(await documents.read(by("ann"), AS_TEXT)).toMatchObject({ absent: { view: null } });
    await documents.replaceText(by("ann"), { ...KEY, text: "one" });
    await documents.replaceText(by("bob"), { ...KEY, text: "one two" });
    expect(await documents.read(by("ann"), AS_TEXT)).toMatchObject({ engine: "yjs", body: "one two" });
    const history = JSON.parse(toJson(await documents.history(by("ann"), { ...KEY, limit: 10 })));
    expect(history.edits).toMatchObject([{ author: "bob" }, { author: "ann" }]);
    const undo = { ...KEY, author: "bob", fromMs: 0 };
    expect(await documents.undo(by("ann"), { ...undo, isDryRun: true })).toMatchObject({ ack: null });
    expect(await documents.undo(by("ann"), undo)).toMatchObject({ ack: { isRepeated: false } });
    expect(await documents.read(by("ann"), AS_TEXT)).toMatchObject({ body: "one" });
  });

  test("a text that is replaced with the context of a read keeps what others wrote since", async () => {
    const { documents } = open().db;
    await documents.replaceText(by("ann"), { ...KEY, text: "one" });
    const read = await documents.read(by("ann"), AS_TEXT);
    if ("absent" in read) throw new Error("the document is absent");
    await documents.replaceText(by("bob"), { ...KEY, text: "one two" });
    const late = { ...KEY, text: "zero one", causalContext: read.context ?? undefined };
    expect(await documents.replaceText(by("ann"), late)).toMatchObject({ isMerged: true, context: null });
    expect(await documents.read(by("ann"), AS_TEXT)).toMatchObject({ body: "zero one two" });
  });

  test("an update of the library comes back as one", async () => {
    const { documents } = open().db;
    const [mine, theirs] = [new Y.Doc(), new Y.Doc()];
    mine.getText("title").insert(0, "Grüße");
    const update = { ...KEY, engine: "yjs", update: Y.encodeStateAsUpdate(mine) } as const;
    expect(await documents.update(by("ann"), update)).toMatchObject({ record: { type: "document" } });
    const read = await documents.read(by("bob"), { ...KEY, form: "update", since: Y.encodeStateVector(theirs) });
    if ("absent" in read || !(read.body instanceof Uint8Array)) throw new Error("no update came");
    Y.applyUpdate(theirs, read.body);
    expect(theirs.getText("title").toString()).toBe("Grüße");
  });

  test("each edit is an event", async () => {
    const { documents } = open().db;
    const reader = (await documents.events(by("ann"), KEY)).getReader();
    let text = "";
    const until = async (part: string): Promise<void> => {
      while (!text.includes(part)) {
        const { value } = await reader.read();
        if (!value) throw new Error("the events have ended");
        text += fromUtf8(value);
      }
    };
    await until("event: open");
    await documents.replaceText(by("ann"), { ...KEY, text: "one" });
    await documents.replaceText(by("bob"), { ...KEY, text: "one two" });
    await until('"bob"');
    await reader.cancel();
    expect(text.match(/(?<=event: )\w+/g)).toEqual(["open", "edit", "edit"]);
  });

  test("each call checks its caller's right", async () => {
    const { documents } = open().db;
    const nobody = contextWith({ caller: new Principal("nobody", []) });
    const calls = [
      () => documents.read(nobody, AS_TEXT),
      () => documents.history(nobody, { ...KEY, limit: 1 }),
      () => documents.update(nobody, { ...KEY, engine: "yjs", update: Uint8Array.of(0, 0) }),
      () => documents.replaceText(nobody, { ...KEY, text: "text" }),
      () => documents.undo(nobody, { ...KEY, author: "ann", fromMs: 0 }),
      () => documents.events(nobody, KEY),
    ];
    for (const call of calls) await expect(call()).rejects.toMatchObject({ slug: "forbidden" });
  });
});
