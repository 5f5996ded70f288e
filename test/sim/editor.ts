import * as Y from "yjs";
import { toBase64Url } from "../../src/kernel/bytes.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { editOf } from "../../src/replica/documents/yjs-author.ts";
import type { HotKey, Intent } from "./workload.ts";

/** The field that is typed in. */
export const FIELD = "text";
export const UPDATE_TYPE = "application/vnd.yjs.update";

/** The documents that a client has open. As an editor does, it types here first, and sends what that changed. */
export class Editor {
  readonly #rng: Rng;
  readonly #open = new Map<string, Y.Doc>();

  constructor(rng: Rng) {
    this.#rng = rng;
  }

  /** Types `word`, and now and then takes some letters away. */
  type(key: HotKey, word: string): Intent {
    const doc = this.#docOf(key);
    const text = doc.getText(FIELD);
    const update = editOf(doc, () => {
      if (text.length > 0 && this.#rng.below(3) === 0) {
        const at = this.#rng.below(text.length);
        text.delete(at, 1 + this.#rng.below(Math.min(12, text.length - at)));
      }
      text.insert(this.#rng.below(text.length + 1), `${word} `);
    });
    return edit(key, update ?? Y.encodeStateAsUpdate(doc));
  }

  /** All that it has: for a node that lacks what an edit builds on. */
  whole(key: HotKey): Intent {
    return edit(key, Y.encodeStateAsUpdate(this.#docOf(key)));
  }

  /** Where to ask for what others typed. */
  newsPath(key: HotKey): string {
    return `/v1/documents/${key.bucket}/${key.key}?since=${toBase64Url(Y.encodeStateVector(this.#docOf(key)))}`;
  }

  learn(key: HotKey, update: Uint8Array): void {
    Y.applyUpdate(this.#docOf(key), update);
  }

  #docOf({ key }: HotKey): Y.Doc {
    let doc = this.#open.get(key);
    if (!doc) {
      doc = new Y.Doc();
      doc.clientID = this.#rng.u32(); // Yjs draws one by itself, and a seed must give the same again
      this.#open.set(key, doc);
    }
    return doc;
  }
}

function edit(key: HotKey, update: Uint8Array): Intent {
  return {
    key,
    ops: [{ path: [], slot: { op: "edit", engine: "yjs", update } }],
    wire: { call: "edit", update: new Uint8Array(update) },
  };
}
