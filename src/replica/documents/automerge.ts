import * as A from "@automerge/automerge";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, fromHex, toBase64Url, toHex, utf8 } from "../../kernel/bytes.ts";
import { changesOf, chunksOf, headsOf, NOBODY } from "./automerge-changes.ts";
import { undo } from "./automerge-undo.ts";
import type { Engine, OpenDocument, Rewriting } from "./engine.ts";
import { textEdits } from "./text-diff.ts";

// The document engine for Automerge: an adapter from that library to the interface in engine.ts. It also turns a whole
// new text into a change, for clients that run no Automerge.

type Doc = A.Doc<Record<string, unknown>>;

/** Estimates of the memory that a document takes, most of it in WebAssembly. A character of a text is one operation. */
const WEIGHT = { document: 32 * 2 ** 10, operation: 64, change: 300, byte: 2 };

export const automerge: Engine = {
  name: "automerge",
  async open(updates) {
    return new AutomergeDocument(
      load(updates),
      updates.reduce((sum, { length }) => sum + length, 0),
    );
  },
  // A saved document followed by changes is a valid file of Automerge, too.
  async merge(updates) {
    return concatBytes(updates);
  },
  // Automerge keeps its whole history, so nothing is dropped. But changes take less space when they are packed
  // together.
  async compact(updates) {
    const doc = load(updates);
    const state = A.save(doc);
    A.free(doc);
    return state;
  },
  undo: async (edits, sha256) => undo(edits, sha256),
};

/** Opens a document. If one author was used at two places at once, two changes have the same number, and the library
 *  refuses a document with both. The first in the order of updates stays; that order is the same everywhere. */
function load(updates: readonly Uint8Array[]): Doc {
  let doc: Doc = A.init(NOBODY);
  for (const update of updates)
    try {
      doc = A.loadIncremental(doc, update);
    } catch {
      for (const chunk of chunksOf(update))
        try {
          doc = A.loadIncremental(doc, chunk);
        } catch {
          // the second change with that number is skipped, and stays on disk
        }
    }
  return doc;
}

class AutomergeDocument implements OpenDocument {
  #doc: Doc;
  readonly #peers = new Map<string, A.SyncState>();
  /** Peers whose edits are refused, with the heads that were last sent to them. Their heads never equal ours, so
   *  without this the protocol would loop forever. */
  readonly #followers = new Map<string, string>();
  /** The size of the changes so far. */
  #bytes: number;

  constructor(doc: Doc, bytes: number) {
    this.#doc = doc;
    this.#bytes = bytes;
  }

  async apply(update: Uint8Array): Promise<Uint8Array | null> {
    const changes = changesOf(update);
    const fresh = changes.filter(({ hash }) => !A.hasHeads(this.#doc, [hash]));
    const coming = new Set(fresh.map(({ hash }) => hash));
    for (const { deps } of fresh)
      if (deps.some((hash) => !coming.has(hash) && !A.hasHeads(this.#doc, [hash])))
        throw new InputError("no-base", "this change builds on changes that this node is missing: send those, too");
    if (fresh.length === 0) return null;
    const bytes = fresh.map((change) => change.bytes);
    try {
      [this.#doc] = A.applyChanges(this.#doc, bytes);
    } catch (error) {
      throw new InputError("bad-update", `Automerge refuses this: ${error instanceof Error ? error.message : "?"}`);
    }
    const newChanges = concatBytes(bytes);
    this.#bytes += newChanges.length;
    return newChanges;
  }

  async has(update: Uint8Array): Promise<boolean> {
    return changesOf(update).every(({ hash }) => A.hasHeads(this.#doc, [hash]));
  }

  async encode(summary?: Uint8Array): Promise<Uint8Array | null> {
    if (summary === undefined) return A.save(this.#doc);
    const known = headsOf(summary).filter((hash) => A.hasHeads(this.#doc, [hash]));
    const update = A.saveSince(this.#doc, known);
    return update.length === 0 ? null : update;
  }

  async summary(): Promise<Uint8Array> {
    return concatBytes(A.getHeads(this.#doc).map(fromHex));
  }

  async json(): Promise<unknown> {
    return plain(A.toJS(this.#doc));
  }

  async text(name?: string): Promise<string> {
    const fields = Object.entries(A.toJS(this.#doc)).filter(([, value]) => typeof value === "string");
    const [only] = fields;
    const match = name === undefined ? fields.length === 1 && only : fields.find(([field]) => field === name);
    if (!match)
      throw new InputError(
        "no-such-field",
        `name one of this document's texts: ${fields.map(([field]) => field).join(", ")}`,
      );
    return String(match[1]);
  }

  async rewrite(text: string, options: Rewriting): Promise<Uint8Array | null> {
    return rewriteText(this.#doc, text, options);
  }

  /** Handles a message of the library's sync protocol. Returns the new changes in the message, as `apply` does. */
  async receive(peer: string, message: Uint8Array): Promise<Uint8Array | null> {
    const previousHeads = A.getHeads(this.#doc);
    try {
      const [doc, state] = A.receiveSyncMessage(this.#doc, this.#stateOf(peer), message);
      this.#doc = doc;
      this.#peers.set(peer, state);
    } catch (error) {
      throw refused(error);
    }
    const newChanges = A.saveSince(this.#doc, previousHeads);
    this.#bytes += newChanges.length;
    return newChanges.length === 0 ? null : newChanges;
  }

  async follow(peer: string, message: Uint8Array): Promise<boolean> {
    let decoded: A.DecodedSyncMessage;
    try {
      decoded = A.decodeSyncMessage(message);
    } catch (error) {
      throw refused(error);
    }
    await this.receive(peer, A.encodeSyncMessage({ ...decoded, changes: [] }));
    if (!this.#followers.has(peer)) this.#followers.set(peer, "");
    return decoded.heads.some((hash) => !A.hasHeads(this.#doc, [hash]));
  }

  /** The next message for a peer; null if the peer has everything. */
  async next(peer: string): Promise<Uint8Array | null> {
    try {
      const [state, message] = A.generateSyncMessage(this.#doc, this.#stateOf(peer));
      this.#peers.set(peer, state);
      return message && this.#followers.has(peer) ? this.#messageForFollower(peer, message) : message;
    } catch (error) {
      throw refused(error); // the peer's last message was accepted, but was damaged
    }
  }

  /** Rewrites a message so that it requests nothing from a follower. Null if the follower has already received the same
   *  message. */
  #messageForFollower(peer: string, message: Uint8Array): Uint8Array | null {
    const decoded = A.decodeSyncMessage(message);
    const heads = decoded.heads.join();
    if (decoded.changes.length === 0 && heads === this.#followers.get(peer)) return null;
    this.#followers.set(peer, heads);
    return A.encodeSyncMessage({ ...decoded, need: [] });
  }

  #stateOf(peer: string): A.SyncState {
    return this.#peers.get(peer) ?? A.initSyncState();
  }

  async forget(peer: string): Promise<void> {
    this.#peers.delete(peer);
    this.#followers.delete(peer);
  }

  heapBytes(): number {
    const { numOps, numChanges } = A.stats(this.#doc);
    return WEIGHT.document + WEIGHT.operation * numOps + WEIGHT.change * numChanges + WEIGHT.byte * this.#bytes;
  }

  close(): void {
    A.free(this.#doc);
  }
}

function refused(error: unknown): InputError {
  return new InputError("bad-message", `Automerge refuses this: ${error instanceof Error ? error.message : "?"}`);
}

// ---- showing

/** Turns the library's own types of values into JSON. */
function plain(value: unknown): unknown {
  if (value instanceof A.Counter) return value.value;
  if (value instanceof Date) return value.toISOString();
  if (value instanceof Uint8Array) return { $b64: toBase64Url(value) };
  if (A.isImmutableString(value)) return value.val;
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, inside]) => [name, plain(inside)]));
}

/** The change that gives a field this text; null if it has the text already. The document itself doesn't change. */
function rewriteText(
  doc: A.Doc<Record<string, unknown>>,
  text: string,
  { field, sha256 }: Rewriting,
): Uint8Array | null {
  const fields = Object.entries(A.toJS(doc));
  const texts = fields.filter(([, value]) => typeof value === "string").map(([name]) => name);
  const name = field ?? (fields.length === 0 ? "text" : texts[0]);
  if (name === undefined || (field === undefined && texts.length > 1))
    throw new InputError("no-such-field", `name the field to write; there are ${texts.join(", ") || "no texts"}`);
  const oldText = fields.find(([known]) => known === name)?.[1] ?? "";
  if (typeof oldText !== "string")
    throw new InputError("wrong-type", `field ${JSON.stringify(name)} of this document holds no text: send changes`);
  const edits = textEdits(oldText, text);
  if (edits.length === 0) return null;
  // The author's name is a hash of all inputs of the edit (see the end of engine.ts).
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
