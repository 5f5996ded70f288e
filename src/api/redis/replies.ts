// Replies, and their encoding in RESP 2 and RESP 3.
//
// Redis has no text, only bytes. This folder keeps bytes in *binary strings*, with one character for each byte, because these can be
// compared, matched, used as keys of maps, and sent to other nodes as JSON.

export type Reply =
  | null
  /** A bulk string. */
  | string
  | number
  | readonly Reply[]
  /** An integer that may be too large for a number. */
  | { readonly integer: string }
  | { readonly status: string }
  | ErrorReply
  /** A message of pub/sub, or the confirmation of a subscription. */
  | { readonly push: readonly Reply[] }
  /** A script's value of a type that only RESP 3 has: its encoding without the last line end, and its substitute. */
  | { readonly resp3: string; readonly resp2: string | number }
  | { readonly set: readonly Reply[] }
  /** Keys and values in turns. */
  | { readonly map: readonly Reply[] };

export interface ErrorReply {
  /** Begins with a code in capitals, such as ERR. */
  readonly error: string;
  /** Set if a script has chosen the text, which then says nothing about the database. */
  readonly isScriptText?: true | undefined;
}

export const OK: Reply = { status: "OK" };

/** The reply to EXEC if a watched key has changed. RESP 2 has a null of its own for arrays. */
export const NULL_ARRAY: readonly Reply[] = Object.freeze([]);

/** An error whose message is sent to the client as it is. */
export class ReplyError extends Error {
  override name = "ReplyError";
}

export function isError(reply: Reply): reply is ErrorReply {
  return typeof reply === "object" && reply !== null && "error" in reply;
}

export function binaryOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}

/** The bytes have their own memory, so that a stored value keeps no other bytes alive. */
export function bytesOf(binary: string): Uint8Array {
  return new Uint8Array(Buffer.from(binary, "latin1"));
}

const NOT_ASCII = /[^\0-\x7f]/;

/** The UTF-8 of a text. */
export function binaryOfText(text: string): string {
  return NOT_ASCII.test(text) ? Buffer.from(text).toString("latin1") : text;
}

/** Null if the bytes are not UTF-8. */
export function textOf(binary: string): string | null {
  if (!NOT_ASCII.test(binary)) return binary;
  const text = Buffer.from(binary, "latin1").toString();
  return binaryOfText(text) === binary ? text : null;
}

export function encodeReply(reply: Reply, version: 2 | 3): string {
  if (reply === null) return version === 3 ? "_\r\n" : "$-1\r\n";
  if (reply === NULL_ARRAY) return version === 3 ? "_\r\n" : "*-1\r\n";
  if (typeof reply === "string") return `$${reply.length}\r\n${reply}\r\n`;
  if (typeof reply === "number") return `:${reply}\r\n`;
  if ("status" in reply) return `+${reply.status}\r\n`;
  if ("integer" in reply) return `:${reply.integer}\r\n`;
  // An error may quote a client's bytes, which must not end the line.
  if ("error" in reply) return `-${reply.error.replaceAll(/[\r\n]/g, " ")}\r\n`;
  if ("resp3" in reply) return version === 3 ? `${reply.resp3}\r\n` : encodeReply(reply.resp2, version);
  return (
    headOf(reply, version) +
    itemsOf(reply)
      .map((item) => encodeReply(item, version))
      .join("")
  );
}

/** The encoding of what precedes the items. */
export function headOf(reply: Aggregate, version: 2 | 3): string {
  const items = itemsOf(reply);
  let head = `*${items.length}`;
  if (version === 3 && "set" in reply) head = `~${items.length}`;
  if (version === 3 && isPush(reply)) head = `>${items.length}`;
  if (version === 3 && isMap(reply)) head = `%${items.length / 2}`;
  return `${head}\r\n`;
}

type Aggregate = Extract<
  Reply,
  readonly Reply[] | { set: unknown } | { push: readonly Reply[] } | { map: readonly Reply[] }
>;

/** True if the reply is encoded as a head and items. */
export function isAggregate(reply: Reply): reply is Aggregate {
  if (typeof reply !== "object" || reply === null || reply === NULL_ARRAY) return false;
  // An array has a `map`, too.
  return "map" in reply || "set" in reply || "push" in reply;
}

function isMap(reply: Aggregate): reply is { readonly map: readonly Reply[] } {
  return Object.hasOwn(reply, "map");
}

function isPush(reply: Aggregate): reply is { readonly push: readonly Reply[] } {
  return Object.hasOwn(reply, "push");
}

export function itemsOf(reply: Aggregate): readonly Reply[] {
  if (isPush(reply)) return reply.push;
  return "set" in reply ? reply.set : isMap(reply) ? reply.map : reply;
}

/** What a reply takes in memory besides its strings, while it is put together and encoded. */
export const ITEM_BYTES = 96;
/** The most bytes that a holder gathers for one HMGET or one commit. */
export const REPLY_BYTES_MAX: number = 16 * 2 ** 20;

/** Reports the memory of an incomplete reply, and resolves when its command may go on. False if the connection was dropped
 *  instead. It may throw if the node has no room for the reply. */
export type Hold = (bytes: number) => Promise<boolean>;

/** About how much memory a reply takes. */
export function sizeOf(reply: Reply): number {
  if (typeof reply === "string") return ITEM_BYTES + reply.length;
  if (typeof reply !== "object" || reply === null || "integer" in reply) return ITEM_BYTES;
  if ("status" in reply) return sizeOf(reply.status);
  if ("resp3" in reply) return sizeOf(reply.resp3);
  if ("error" in reply) return sizeOf(reply.error);
  return itemsOf(reply).reduce((sum: number, item) => sum + sizeOf(item), ITEM_BYTES);
}
