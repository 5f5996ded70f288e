import { expect, it } from "vitest";
import { EMPTY_ROW, type Entry } from "../../../crdt/index.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { keyId } from "./history.ts";
import { journalGap } from "./journal.ts";
import { dotOf, KEY, written } from "./written-kit.ts";

const value = (text: string) => ({ kind: "register", contentType: "text/plain", bytes: utf8(text) }) as const;
const ofRequest = (name: string): Partial<Entry> => ({
  request: { id: utf8(name), body: utf8(name) },
  alike: { hasSameValues: true, counted: [] },
});

const first = written(dotOf("eu", 1, 1), { content: value("old"), entry: ofRequest("first") });
const later = written(dotOf("ap", 1, 1), { content: value("new"), removes: [first] });
const equal = written(dotOf("ap", 1, 2), { content: value("new") });

/** One commit adds a value of this request beside the later one, and then removes all values, without a record in the journal. */
function gapAfter(request: string): readonly string[] {
  const arriving = written(dotOf("us", 1, 1), { content: value("old"), entry: ofRequest(request) });
  const removal = written(dotOf("us", 1, 2), { removes: [later, equal, arriving] });
  const row = { ...EMPTY_ROW, cells: new Map([...later.cells, ...equal.cells]) };
  const disk = {
    applied: new Set([first, later, equal]),
    damaged: new Set<string>(),
    rows: new Map([[keyId(KEY), row]]),
  };
  return journalGap(disk, keyId(KEY), EMPTY_ROW, { journal: [], writes: [arriving, removal] });
}

it("the duplicate of a replaced value opens no conflict, even if one commit adds and removes it", () => {
  expect(gapAfter("first")).toEqual([]);
});

it("the value of another request does", () => {
  expect(gapAfter("another")).toEqual([...later.cells.keys(), ...equal.cells.keys()]);
});
