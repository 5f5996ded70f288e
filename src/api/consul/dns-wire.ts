import { InputError } from "../../kernel/assert.ts";
import { BinaryCursor, bigEndian } from "../../kernel/binary-cursor.ts";
import { concatBytes, EMPTY_BYTES } from "../../kernel/bytes.ts";

// Parses DNS questions and encodes replies (RFC 1035, 2782, 6891).

export const TYPE = { a: 1, soa: 6, aaaa: 28, srv: 33, opt: 41, any: 255 } as const;
export const CODE = { ok: 0, malformed: 1, failed: 2, noSuchName: 3, notOffered: 4, refused: 5 } as const;

const HEAD_BYTES = 12;
const NAME_BYTES_MAX = 255;
const LABEL_BYTES_MAX = 63;
const PLAIN_BYTES = 512;
/** The largest reply that is sent as a datagram. */
const DATAGRAM_BYTES_MAX = 65_000;
export const STREAM_BYTES_MAX = 65_535;
/** A pointer has 14 bits. */
const POINTER_MAX = 0x3fff;
const FLAG = { answer: 0x8000, authoritative: 0x0400, cut: 0x0200, recursion: 0x0100, opcode: 0x7800 } as const;

export interface DnsQuestion {
  readonly id: number;
  readonly flags: number;
  /** In lower case. */
  readonly labels: readonly string[];
  readonly type: number;
  /** The question as received. Some resolvers check that the reply preserves the case of its letters. */
  readonly bytes: Uint8Array;
  /** The largest datagram that the client accepts, if it has announced a size. */
  readonly datagramBytes: number | null;
  /** The error code to reply with, if the message is not a supported question. */
  readonly fault: number | null;
}

/** Null for a message that must get no reply: replying to a reply could make two servers loop forever. */
export function readQuestion(message: Uint8Array): DnsQuestion | null {
  if (message.length < HEAD_BYTES) return null;
  const cursor = new BinaryCursor(message, "a question");
  const [id, flags, questions] = [cursor.uint(2), cursor.uint(2), cursor.uint(2)];
  const [others, additional] = [cursor.uint(4), cursor.uint(2)];
  if (flags & FLAG.answer) return null;
  const faulty = (fault: number): DnsQuestion => ({
    id,
    flags,
    labels: [],
    type: 0,
    bytes: EMPTY_BYTES,
    datagramBytes: null,
    fault,
  });
  if (flags & FLAG.opcode) return faulty(CODE.notOffered);
  if (questions !== 1 || others !== 0) return faulty(CODE.malformed);
  try {
    const labels = labelsAt(cursor);
    const [type, isInternet] = [cursor.uint(2), cursor.uint(2) === 1];
    const bytes = message.subarray(HEAD_BYTES, cursor.at);
    const hasSize = additional > 0 && cursor.uint(1) === 0 && cursor.uint(2) === TYPE.opt;
    return {
      id,
      flags,
      labels,
      type,
      bytes,
      datagramBytes: hasSize ? cursor.uint(2) : null,
      fault: isInternet ? null : CODE.refused,
    };
  } catch (error) {
    if (error instanceof InputError) return faulty(CODE.malformed);
    throw error;
  }
}

function labelsAt(cursor: BinaryCursor): string[] {
  const labels: string[] = [];
  for (let length = cursor.uint(1); length > 0; length = cursor.uint(1)) {
    if (length > LABEL_BYTES_MAX || cursor.at + length >= HEAD_BYTES + NAME_BYTES_MAX)
      throw new InputError("bad-name", "a name is too long");
    labels.push(String.fromCharCode(...cursor.take(length)).toLowerCase());
  }
  return labels;
}

/** Null if DNS can't carry the name. */
export function encodeName(name: string): Uint8Array | null {
  const labels = name.replace(/\.$/, "").split(".");
  const bytes = Uint8Array.from([
    ...labels.flatMap((label) => [label.length, ...Array.from(label, (char) => char.charCodeAt(0))]),
    0,
  ]);
  const fits =
    bytes.length <= NAME_BYTES_MAX && labels.every((label) => label !== "" && label.length <= LABEL_BYTES_MAX);
  return fits ? bytes : null;
}

export type DnsAnswer =
  | { readonly ip: Uint8Array }
  /** `ip` is the address of the target, if it is known here. */
  | { readonly target: Uint8Array; readonly port: number; readonly weight: number; readonly ip: Uint8Array | undefined }
  | { readonly zone: Uint8Array };

export interface Reply {
  readonly code: number;
  /** Generated lazily, and only as many as fit. */
  readonly answers?: Iterable<DnsAnswer>;
  /** The zone's name, for a reply without answers. */
  readonly zone?: Uint8Array;
}

const pointerTo = (at: number): Uint8Array => bigEndian(0xc000 + at, 2);

/** Nothing may be cached: the time to live is 0. */
function record(name: Uint8Array, type: number, ...data: Uint8Array[]): Uint8Array {
  const body = concatBytes(data);
  return concatBytes([name, bigEndian(type, 2), bigEndian(1, 2), bigEndian(0, 4), bigEndian(body.length, 2), body]);
}

const addressRecord = (name: Uint8Array, ip: Uint8Array): Uint8Array =>
  record(name, ip.length === 4 ? TYPE.a : TYPE.aaaa, ip);
const zoneRecord = (zone: Uint8Array): Uint8Array =>
  record(zone, TYPE.soa, zone, zone, ...[1, 3_600, 600, 86_400, 0].map((number) => bigEndian(number, 4)));

export function datagramBytesOf({ datagramBytes }: DnsQuestion): number {
  return Math.min(DATAGRAM_BYTES_MAX, Math.max(PLAIN_BYTES, datagramBytes ?? 0));
}

/** Writes as many answers as fit. A datagram that omits some is marked as truncated, and the client retries over TCP. */
export function encodeReply(question: DnsQuestion, { code, answers = [], zone }: Reply, bytesMax: number): Uint8Array {
  const size = concatBytes([Uint8Array.of(0), bigEndian(TYPE.opt, 2), bigEndian(4_096, 2), new Uint8Array(6)]);
  const additional = question.datagramBytes === null ? [] : [size];
  const written: Uint8Array[] = [];
  const targets = new Set<string | null>();
  let at = HEAD_BYTES + question.bytes.length;
  let leftBytes = bytesMax - at - size.length;
  for (const answer of answers) {
    const answerRecord = recordOf(answer);
    const target = "target" in answer ? String.fromCharCode(...answer.target) : null;
    const isNew = "target" in answer && !targets.has(target);
    const targetAt = "target" in answer ? at + answerRecord.length - answer.target.length : 0;
    const glue =
      isNew && answer.ip
        ? [addressRecord(targetAt <= POINTER_MAX ? pointerTo(targetAt) : answer.target, answer.ip)]
        : [];
    leftBytes -= answerRecord.length + (glue[0]?.length ?? 0);
    if (leftBytes < 0) break;
    if (isNew) targets.add(target);
    written.push(answerRecord);
    additional.unshift(...glue);
    at += answerRecord.length;
  }
  const authority = zone && written.length === 0 && leftBytes >= 0 ? [zoneRecord(zone)] : [];
  const isTruncated = leftBytes < 0 && bytesMax < STREAM_BYTES_MAX;
  const isOurs = code === CODE.ok || code === CODE.noSuchName;
  const flags =
    FLAG.answer |
    (question.flags & (FLAG.recursion | FLAG.opcode)) |
    (isOurs ? FLAG.authoritative : 0) |
    (isTruncated ? FLAG.cut : 0) |
    code;
  const counts = [question.bytes.length > 0 ? 1 : 0, written.length, authority.length, additional.length];
  const head = [question.id, flags, ...counts].map((number) => bigEndian(number, 2));
  return concatBytes([...head, question.bytes, ...written, ...authority, ...additional]);
}

function recordOf(answer: DnsAnswer): Uint8Array {
  if ("zone" in answer) return zoneRecord(answer.zone);
  if (!("target" in answer)) return addressRecord(pointerTo(HEAD_BYTES), answer.ip);
  return record(
    pointerTo(HEAD_BYTES),
    TYPE.srv,
    ...[1, answer.weight, answer.port].map((number) => bigEndian(number, 2)),
    answer.target,
  );
}
