import type { Shown } from "../../core/conflicts/projection.ts";
import { fromUtf8, utf8 } from "../../kernel/bytes.ts";
import { forReaders } from "./file-values.ts";
import { toJson } from "./json.ts";
import { BYTES_TYPE, JSON_TYPE, shownView } from "./values.ts";

// Chooses the content type and the body with which a record's value is sent over HTTP.

/** Content types that are known to be passive. All others count as active: a browser might run or render them, so it gets them as
 *  a download. Stored bodies are data, never pages. */
const PASSIVE =
  /^(?:application\/(?:json|octet-stream|x-ndjson|cbor|msgpack|gzip|zip)|[\w.+-]+\/[\w.-]+\+json|text\/(?:plain|csv|markdown)|image\/(?:png|jpeg|gif|webp|avif|bmp)|(?:audio|video|font)\/[\w.+-]+)(?:$|;)/i;

const SENDABLE = /^[\x20-\x7e]{1,300}$/;

/** A value in the form in which it is sent. */
export interface Representation {
  readonly contentType: string;
  readonly isAttachment: boolean;
  /** The value of `Content-Length`. */
  readonly length: string;
  readonly body: string | Uint8Array;
}

/** A register is sent as its own bytes, everything else as JSON. */
export function representationOf(shown: Shown): Representation {
  if (shown.type !== "register") {
    const body = toJson(shownView(shown));
    return { contentType: JSON_TYPE, isAttachment: false, length: String(utf8(body).length), body };
  }
  const { contentType: stored, bytes } = forReaders(shown);
  const contentType = SENDABLE.test(stored) ? stored : BYTES_TYPE;
  const isAttachment = !PASSIVE.test(contentType);
  return { contentType, isAttachment, length: String(bytes.length), body: bodyOf(bytes) };
}

/** Above this size one more copy costs more than one more write to the socket. */
const TEXT_BYTES_MAX = 4_096;

/** Node.js sends headers and a short text in one write, but headers and bytes in two. That makes up a fifth of a small read's
 *  time. */
function bodyOf(bytes: Uint8Array): Representation["body"] {
  if (bytes.length <= TEXT_BYTES_MAX)
    try {
      return fromUtf8(bytes);
    } catch {
      // not text: sent as bytes
    }
  return bytes;
}
