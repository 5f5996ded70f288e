import { concatBytes, utf8 } from "../../kernel/bytes.ts";

/** A part of a stream in UTF-8. No buffer is empty. Other readers may have the same buffers, so nobody may change them. */
export type FeedText = readonly Uint8Array[];

export function encodeText(text: string): Uint8Array[] {
  return text ? [utf8(text)] : [];
}

export function joinText(text: FeedText): Uint8Array {
  return (text.length === 1 ? text[0] : undefined) ?? concatBytes(text);
}

/** Joins events. Those that are encoded already are not copied. */
export class TextBuilder {
  /** About as many bytes. */
  length = 0;
  readonly #buffers: Uint8Array[] = [];
  #text = "";

  add(event: string | Uint8Array): void {
    this.length += event.length;
    if (typeof event === "string") this.#text += event;
    else this.finish().push(event);
  }

  finish(): Uint8Array[] {
    this.#buffers.push(...encodeText(this.#text));
    this.#text = "";
    return this.#buffers;
  }
}
