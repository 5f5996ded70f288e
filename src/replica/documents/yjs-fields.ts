import * as Y from "yjs";
import { InputError } from "../../kernel/assert.ts";
import { utf8 } from "../../kernel/bytes.ts";
import type { Rewriting } from "./engine.ts";
import { textEdits } from "./text-diff.ts";
import { editOf, nameAuthor } from "./yjs-author.ts";

// Reads the fields of a Yjs document as JSON or text and rewrites text fields, for clients that run no Yjs.

type Field = Y.Text | Y.Map<unknown> | Y.Array<unknown> | Y.XmlFragment;
type Kind = "text" | "map" | "array" | "xml";
type SharedType = ReturnType<Y.Doc["share"]["get"]>;

/** The type of a field. A document from the network doesn't declare the types of its fields, so it is inferred from
 *  their content. */
function kindOf(shared: SharedType): Kind {
  let item = shared?._start ?? null;
  if (shared && shared._map.size > 0 && item === null) return "map";
  while (item?.deleted && item.right) item = item.right;
  const content = item?.content;
  if (content instanceof Y.ContentType)
    return content.type instanceof Y.XmlElement || content.type instanceof Y.XmlText ? "xml" : "array";
  const isList =
    content instanceof Y.ContentAny || content instanceof Y.ContentJSON || content instanceof Y.ContentBinary;
  return isList ? "array" : "text";
}

/** A field for reading. Yjs' own getters would fix the field's type permanently. */
export function fieldOf(doc: Y.Doc, name: string): Field {
  const shared = doc.share.get(name);
  const kind = kindOf(shared);
  const view =
    kind === "text"
      ? new Y.Text()
      : kind === "map"
        ? new Y.Map<unknown>()
        : kind === "array"
          ? new Y.Array<unknown>()
          : new Y.XmlFragment();
  view.doc = doc;
  if (shared) {
    view._start = shared._start;
    view._map = shared._map;
    view._length = shared._length;
  }
  return view;
}

export function jsonOf(type: Field): unknown {
  try {
    return type instanceof Y.XmlFragment ? type.toString() : type.toJSON();
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw new InputError("too-deep", "this document is nested too deeply to be shown as JSON: request its binary form");
  }
}

export function textOf(type: Field | Y.XmlElement | Y.XmlText | Y.XmlHook): string {
  if (type instanceof Y.Text)
    return piecesOf(type)
      .map(({ text }) => text)
      .join("");
  if (type instanceof Y.XmlFragment) return type.toArray().map(textOf).join("\n");
  return JSON.stringify(jsonOf(type));
}

interface Piece {
  readonly text: string;
  /** The offset in the plain text, and Yjs' own index, which also counts embedded objects between characters. */
  readonly at: number;
  readonly index: number;
}

/** The text without formatting marks, which `toString` would include for rich text. */
function piecesOf(type: Y.Text): Piece[] {
  const pieces: Piece[] = [];
  let at = 0;
  let index = 0;
  const delta: readonly { readonly insert?: unknown }[] = type.toDelta();
  for (const { insert } of delta) {
    if (typeof insert === "string") pieces.push({ text: insert, at, index });
    at += typeof insert === "string" ? insert.length : 0;
    index += typeof insert === "string" ? insert.length : 1;
  }
  return pieces;
}

// ---- writing

const NEW_FIELD = "text";

/** Writes a text into a field.
 *  @param doc a copy that may be changed */
export function rewriteText(doc: Y.Doc, text: string, { field, sha256 }: Rewriting): Uint8Array | null {
  const names = [...doc.share.keys()].sort();
  const name = field ?? (names.length > 0 ? names[0] : NEW_FIELD);
  if (name === undefined || (field === undefined && names.length > 1))
    throw new InputError("no-such-field", `name the field to write; there are ${names.join(", ")}`);
  if (kindOf(doc.share.get(name)) !== "text")
    throw new InputError("wrong-type", `field ${JSON.stringify(name)} of this document holds no text: send updates`);
  const type = doc.getText(name);
  const pieces = piecesOf(type);
  const edits = textEdits(pieces.map((piece) => piece.text).join(""), text);
  if (edits.length === 0) return null;
  nameAuthor(doc, sha256, [Y.encodeStateAsUpdate(doc), utf8(name), utf8(text)]);
  return editOf(doc, () => {
    // Back to front, so that earlier offsets stay valid.
    for (const { at, removed, inserted } of edits.reverse())
      replace(type, pieces, { at, length: removed.length, inserted });
  });
}

function replace(
  type: Y.Text,
  pieces: readonly Piece[],
  { at, length, inserted }: { readonly at: number; readonly length: number; readonly inserted: string },
): void {
  const end = at + length;
  const before = pieces.findLast((piece) => piece.at < end);
  // Insert behind the removed text, so that the new text gets its formatting.
  if (inserted !== "") type.insert(before ? before.index + end - before.at : 0, inserted);
  for (const piece of pieces.toReversed()) {
    const from = Math.max(at, piece.at);
    const to = Math.min(end, piece.at + piece.text.length);
    if (from < to) type.delete(piece.index + from - piece.at, to - from);
  }
}
