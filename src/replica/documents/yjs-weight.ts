import * as Y from "yjs";

// Estimates the heap of a Yjs document. Its size as an update says little: 127 KiB of subdocuments take 42 MB.

const DOCUMENT_BYTES = 4_000;
/** An item, and in addition its nested type or subdocument. An update spends 5 to 7 bytes on each. */
const ITEM_BYTES = 250;
const TYPE_BYTES = 350;
const SUBDOCUMENT_BYTES = 2_400;
/** A value in an item's content, such as an empty object in a list. */
const VALUE_BYTES = 64;
/** The most heap for one byte of an update, except for its items. */
const HEAP_PER_BYTE = 32;

/** Walks through the document only after it may have grown by a quarter, so that the cost for each edit is constant. */
export class YjsWeight {
  readonly #doc: Y.Doc;
  #walkedBytes = 0;
  #addedBytes = DOCUMENT_BYTES;

  constructor(doc: Y.Doc) {
    this.#doc = doc;
  }

  applied({ length }: Uint8Array, items: number): void {
    this.#addedBytes += HEAP_PER_BYTE * length + (ITEM_BYTES + TYPE_BYTES) * items;
  }

  get bytes(): number {
    if (4 * this.#addedBytes > this.#walkedBytes) [this.#walkedBytes, this.#addedBytes] = [weigh(this.#doc), 0];
    return this.#walkedBytes + this.#addedBytes + SUBDOCUMENT_BYTES * this.#doc.subdocs.size;
  }
}

function weigh({ store }: Y.Doc): number {
  let bytes = DOCUMENT_BYTES;
  for (const structs of store.clients.values())
    for (const struct of structs) bytes += ITEM_BYTES + (struct instanceof Y.Item ? weighContent(struct.content) : 0);
  return bytes;
}

function weighContent(content: Y.Item["content"]): number {
  if (content instanceof Y.ContentString) return 2 * content.str.length;
  if (content instanceof Y.ContentType) return TYPE_BYTES;
  if (content instanceof Y.ContentDoc) return weighValue(content.opts);
  return weighValue(content instanceof Y.ContentFormat ? content.value : content.getContent());
}

/** Without recursion, because values may nest deeply. */
function weighValue(root: unknown): number {
  let bytes = 0;
  for (const left = [root]; left.length > 0;) {
    const value = left.pop();
    if (typeof value === "string") bytes += VALUE_BYTES / 2 + 2 * value.length;
    else if (value instanceof Uint8Array) bytes += 2 * VALUE_BYTES + value.length;
    else if (typeof value !== "object" || value === null) bytes += VALUE_BYTES / 4;
    else {
      bytes += VALUE_BYTES;
      for (const inside of Array.isArray(value) ? value : Object.entries(value).flat()) left.push(inside);
    }
  }
  return bytes;
}
