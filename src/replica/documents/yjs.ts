import { createDecoder, readVarUint } from "lib0/decoding";
import * as Y from "yjs";
import { InputError } from "../../kernel/assert.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { Engine, OpenDocument, PastEdit, Rewriting } from "./engine.ts";
import { editOf, nameAuthor } from "./yjs-author.ts";
import { fieldOf, jsonOf, rewriteText, textOf } from "./yjs-fields.ts";
import { YjsWeight } from "./yjs-weight.ts";

// The document engine for Yjs: an adapter from that library to the interface in engine.ts, with limits on what an
// update may do. Selective undo replays the document's history.

/** `Y.mergeUpdates` takes quadratic time in the number of updates. So updates are merged in groups of this size, level
 *  by level. */
const MERGED_AT_ONCE = 32;
/** More characters than one update can contain. Without this limit, a few bytes could claim so high a clock that all
 *  later edits of that author would seem known. */
const STEP_MAX = 2 ** 26;
/** How deep types may nest. Some thousand levels overflow the stack of whoever deletes the outermost one, here and in
 *  browsers. */
export const DEPTH_MAX = 500;

export const yjs: Engine = {
  name: "yjs",
  async open(updates) {
    return new YjsDocument(load(updates));
  },
  async merge(updates) {
    return mergeAll(updates);
  },
  async compact(updates) {
    const doc = load(updates);
    const state = Y.encodeStateAsUpdate(doc);
    doc.destroy();
    return state;
  },
  undo: async (edits, sha256) => undo(edits, sha256),
};

function mergeAll(updates: readonly Uint8Array[]): Uint8Array {
  let level = [...updates];
  while (level.length > 1) {
    const next: Uint8Array[] = [];
    for (let at = 0; at < level.length; at += MERGED_AT_ONCE) {
      const group = level.slice(at, at + MERGED_AT_ONCE);
      next.push(group.length === 1 ? (group[0] as Uint8Array) : Y.mergeUpdates(group));
    }
    level = next;
  }
  return level[0] ?? Y.encodeStateAsUpdate(new Y.Doc());
}

function load(updates: readonly Uint8Array[]): Y.Doc {
  const doc = new Y.Doc();
  // One transaction for all updates needs one clean-up at its end, not one for each.
  doc.transact(() => {
    for (const update of updates) Y.applyUpdate(doc, update);
  });
  return doc;
}

class YjsDocument implements OpenDocument {
  readonly #doc: Y.Doc;
  readonly #weight: YjsWeight;
  #newUpdates: Uint8Array[] = [];
  /** An upper limit for how deep the document's types nest. Null: not counted yet. */
  #depth: number | null = null;

  constructor(doc: Y.Doc) {
    this.#doc = doc;
    this.#weight = new YjsWeight(doc);
    doc.on("update", (update: Uint8Array) => this.#newUpdates.push(update));
  }

  async apply(update: Uint8Array): Promise<Uint8Array | null> {
    const { items, types } = checkUpdate(this.#doc, update);
    if (types > 0) this.#checkDepth(update, types);
    this.#newUpdates = [];
    Y.applyUpdate(this.#doc, update);
    this.#weight.applied(update, items);
    const newUpdates = this.#newUpdates;
    this.#newUpdates = [];
    return newUpdates.length === 0 ? null : mergeAll(newUpdates);
  }

  /** Most updates can't make the document too deep. The others are tried on a copy. */
  #checkDepth(update: Uint8Array, types: number): void {
    this.#depth ??= depthOf(this.#doc);
    this.#depth += types;
    if (this.#depth <= DEPTH_MAX) return;
    const copy = load([Y.encodeStateAsUpdate(this.#doc)]);
    this.#depth = depthOf(copy);
    Y.applyUpdate(copy, update);
    const depth = depthOf(copy);
    copy.destroy();
    if (depth > DEPTH_MAX)
      throw new InputError("too-deep", `with this edit types would nest ${depth} deep; the limit is ${DEPTH_MAX}`);
    this.#depth = depth;
  }

  async has(update: Uint8Array): Promise<boolean> {
    decode(update);
    return Y.snapshotContainsUpdate(Y.snapshot(this.#doc), update);
  }

  async encode(summary?: Uint8Array): Promise<Uint8Array | null> {
    try {
      return Y.encodeStateAsUpdate(this.#doc, summary && ofKnownAuthors(this.#doc, summary));
    } catch {
      throw new InputError("bad-summary", "this is not a valid Yjs state vector");
    }
  }

  async summary(): Promise<Uint8Array> {
    return Y.encodeStateVector(this.#doc);
  }

  async json(): Promise<unknown> {
    const fields = [...this.#doc.share.keys()].sort().map((name) => [name, jsonOf(fieldOf(this.#doc, name))] as const);
    return Object.fromEntries(fields);
  }

  async text(name?: string): Promise<string> {
    const names = [...this.#doc.share.keys()].sort();
    const chosen = name ?? (names.length === 1 ? names[0] : undefined);
    if (chosen === undefined || !names.includes(chosen))
      throw new InputError("no-such-field", `name one of this document's fields: ${names.join(", ") || "it has none"}`);
    return textOf(fieldOf(this.#doc, chosen));
  }

  async rewrite(text: string, options: Rewriting): Promise<Uint8Array | null> {
    return rewriteText(load([Y.encodeStateAsUpdate(this.#doc)]), text, options);
  }

  heapBytes(): number {
    return this.#weight.bytes;
  }

  close(): void {
    this.#doc.destroy();
  }
}

/** The part of a state vector that concerns this document. Yjs would put all entries into a map, and there may be millions. */
function ofKnownAuthors(doc: Y.Doc, summary: Uint8Array): Uint8Array {
  const input = createDecoder(summary);
  const clocks = new Map<number, number>();
  for (let left = readVarUint(input); left > 0; left--) {
    const [author, clock] = [readVarUint(input), readVarUint(input)];
    if (doc.store.clients.has(author)) clocks.set(author, clock);
  }
  return Y.encodeStateVector(clocks);
}

// ---- what an update needs

/** Checks that an update can be applied at once. Throws `bad-update` or `no-base`. Otherwise Yjs would keep it in the
 *  document as pending, sometimes for ever. */
function checkUpdate(doc: Y.Doc, update: Uint8Array): { readonly items: number; readonly types: number } {
  const { structs, ds } = decode(update);
  let types = 0;
  const known = new Map<number, number>();
  const clockOf = (client: number): number => known.get(client) ?? Y.getState(doc.store, client);
  const needed: Y.ID[] = [];
  for (const struct of structs) {
    const { client, clock } = struct.id;
    if (struct instanceof Y.Skip) continue;
    const before = clockOf(client);
    if (clock > before) throw noBase();
    if (clock + struct.length - before > STEP_MAX)
      throw new InputError("bad-update", "this update claims more than any author can have written at once");
    known.set(client, Math.max(before, clock + struct.length));
    if (!(struct instanceof Y.Item)) continue;
    if (struct.content instanceof Y.ContentType) types += 1;
    for (const id of [struct.origin, struct.rightOrigin, struct.parent]) if (id instanceof Y.ID) needed.push(id);
  }
  for (const { client, clock } of needed) if (clock >= clockOf(client)) throw noBase();
  for (const [client, deleted] of ds.clients)
    for (const { clock, len } of deleted) if (clock + len > clockOf(client)) throw noBase();
  return { items: structs.length, types };
}

/** How deep the document's types nest; 0 if its fields hold only text. */
function depthOf(doc: Y.Doc): number {
  const depths = new Map<Y.AbstractType<unknown>, number>();
  let deepest = 0;
  for (const structs of doc.store.clients.values())
    for (const struct of structs) {
      if (!(struct instanceof Y.Item && struct.content instanceof Y.ContentType)) continue;
      const ancestors: Y.AbstractType<unknown>[] = [];
      let type: Y.AbstractType<unknown> | null = struct.content.type;
      for (; type?._item && !depths.has(type); type = outerOf(type._item)) ancestors.push(type);
      let depth = (type && depths.get(type)) ?? 0;
      for (const inner of ancestors.reverse()) depths.set(inner, ++depth);
      deepest = Math.max(deepest, depth);
    }
  return deepest;
}

function outerOf({ parent }: Y.Item): Y.AbstractType<unknown> | null {
  return parent instanceof Y.AbstractType ? parent : null;
}

function decode(update: Uint8Array): ReturnType<typeof Y.decodeUpdate> {
  try {
    return Y.decodeUpdate(update);
  } catch {
    throw new InputError("bad-update", "this is not a Yjs update, or it is damaged");
  }
}

function noBase(): InputError {
  return new InputError(
    "no-base",
    "this update builds on edits that this node is missing: send everything beyond its state vector",
  );
}

/** Replays a document's edits and undoes some of them, as their author's own editor would: what they inserted goes, and
 *  what they deleted comes back unless others deleted it as well. */
function undo(edits: readonly PastEdit[], sha256: Sha256): Uint8Array | null {
  // Deleted content must still be there, so that it can come back.
  const doc = new Y.Doc({ gc: false });
  const undone = { name: "undone" };
  const manager = new Y.UndoManager(doc, { trackedOrigins: new Set([undone]), captureTimeout: 0 });
  for (const run of runsOf(edits))
    doc.transact(
      () => {
        for (const { update } of run) Y.applyUpdate(doc, update);
      },
      run[0]?.isUndone ? undone : null,
    );
  const [first, ...others] = manager.undoStack;
  if (!first) return null;
  // Undone as one step, because text that these edits inserted and deleted again must not come back.
  first.insertions = Y.mergeDeleteSets([first.insertions, ...others.map(({ insertions }) => insertions)]);
  first.deletions = Y.mergeDeleteSets([first.deletions, ...others.map(({ deletions }) => deletions)]);
  manager.undoStack = [first];
  const flags = Uint8Array.from(edits, ({ isUndone }) => Number(isUndone));
  nameAuthor(doc, sha256, [...edits.map(({ update }) => update), flags]);
  const edit = editOf(doc, () => void manager.undo());
  doc.destroy();
  return edit;
}

/** Groups successive edits that are all undone or all kept. */
function runsOf(edits: readonly PastEdit[]): PastEdit[][] {
  const runs: PastEdit[][] = [];
  for (const edit of edits) {
    const last = runs.at(-1);
    if (last && last[0]?.isUndone === edit.isUndone) last.push(edit);
    else runs.push([edit]);
  }
  return runs;
}
