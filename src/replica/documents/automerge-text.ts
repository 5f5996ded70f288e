import * as A from "@automerge/automerge";
import { InputError } from "../../core/kernel/assert.ts";
import { concatBytes, fromHex, toHex, utf8 } from "../../core/kernel/bytes.ts";
import type { Rewriting } from "./engine.ts";
import { textEdits } from "./text-diff.ts";

// Turns a whole new text into an Automerge change, for clients that write text and run no Automerge.

/** The change that gives a field this text; null if it has the text already. The document itself doesn't change. */
export function rewriteText(
  doc: A.Doc<Record<string, unknown>>,
  text: string,
  { field, sha256 }: Rewriting,
): Uint8Array | null {
  const fields = Object.entries(A.toJS(doc));
  const texts = fields.filter(([, value]) => typeof value === "string").map(([name]) => name);
  const name = field ?? (fields.length === 0 ? "text" : texts[0]);
  if (name === undefined || (field === undefined && texts.length > 1))
    throw new InputError("no-such-field", `name the field to write; there are ${texts.join(", ") || "no texts"}`);
  const before = fields.find(([known]) => known === name)?.[1] ?? "";
  if (typeof before !== "string")
    throw new InputError("wrong-type", `field ${JSON.stringify(name)} of this document holds no text: send changes`);
  const edits = textEdits(before, text);
  if (edits.length === 0) return null;
  // The author's name is a hash of everything from which the edit follows (see the end of engine.ts).
  const from = [...A.getHeads(doc).map(fromHex), utf8(name), utf8(text)].map((bytes) => sha256(bytes));
  const copy = A.clone(doc, { actor: toHex(sha256(concatBytes(from))) });
  const changed = A.change(copy, { time: 0 }, (draft) => {
    if (fields.every(([known]) => known !== name)) draft[name] = "";
    for (const { at, removed, inserted } of edits.reverse()) A.splice(draft, [name], at, removed.length, inserted);
  });
  const change = A.getLastLocalChange(changed) ?? null;
  A.free(changed);
  return change;
}
