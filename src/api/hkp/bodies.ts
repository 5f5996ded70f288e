import { InputError } from "../../kernel/assert.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { arrived, type BodyLimit, mediaType, readBody } from "../listener/body.ts";
import type { HttpRequest } from "../listener/request.ts";
import { secretSent, unarmoring } from "./armor.ts";
import { malformed, packetsOf, TAG } from "./packets.ts";
import { type Steps, type Throttle, TURN_BYTES } from "./throttle.ts";

// Reads the bodies of requests. Nothing here keeps an object for each line, field or packet, because a body may have millions.

export const UPLOAD: BodyLimit = { bytes: 16 * 2 ** 20, slug: "body-too-large", setting: "of an upload" };
export const SIGNATURE: BodyLimit = { bytes: 64 * 2 ** 10, slug: "body-too-large", setting: "of a signature" };
export const CERTIFICATES_MAX = 100;
/** More packets than a full-size upload of the shortest real signatures would contain. */
export const PACKETS_MAX = 200_000;

/** The packets in a request: in the field of a form, as gpg sends them, or as the body, binary or as text. */
export async function packetBytesIn(
  call: HttpRequest,
  field: string,
  limit: BodyLimit,
  throttle: Throttle,
): Promise<Uint8Array> {
  const body = await readBodyThrottled(call, limit, throttle);
  // curl labels every body as a form by default.
  const start = new TextDecoder().decode(body.subarray(0, 100));
  const isForm = mediaType(call) === "application/x-www-form-urlencoded" && /^\w+=/.test(start);
  return throttle.finish(unarmoring(isForm ? await throttle.finish(fieldIn(body, field)) : body));
}

/** The cost of copying a byte, relative to parsing it. */
const COPY_SHARE = 1 / 16;

/** Like `readBody`, but copies incrementally. `readBody` would copy the whole body in a single turn of the event loop. */
async function readBodyThrottled(call: HttpRequest, limit: BodyLimit, throttle: Throttle): Promise<Uint8Array> {
  const length = Number(call.headers.get("content-length") ?? limit.bytes);
  const stream = !call.body && length > TURN_BYTES && length <= limit.bytes && call.source?.body;
  if (!stream) return readBody(call, limit);
  const [body, reader] = [new Uint8Array(length), stream.getReader()];
  for (let at = 0; ;) {
    const { done, value } = await arrived(reader.read());
    if (done) return body.subarray(0, at);
    if (at + value.length > length) {
      await reader.cancel().catch(() => undefined); // the sender may be gone already
      throw new InputError(
        limit.slug,
        `the body is more than ${length} bytes; the limit is ${limit.bytes} (${limit.setting})`,
      );
    }
    await throttle.spend(value.length * COPY_SHARE);
    body.set(value, at);
    at += value.length;
  }
}

const [AMPERSAND, PLUS, PERCENT, SPACE] = [0x26, 0x2b, 0x25, 0x20];
/** Indexed by byte; NaN if the byte is not a hex digit. */
const HEX_VALUES = Array.from({ length: 256 }, (_, byte) => Number.parseInt(String.fromCharCode(byte), 16));

/** The value of a form's first field of this name. `URLSearchParams` would build all fields, in one turn. Throws InputError. */
export function* fieldIn(form: Uint8Array, name: string): Steps<Uint8Array> {
  const start = utf8(`${name}=`);
  const isAt = (at: number): boolean =>
    (at === 0 || form[at - 1] === AMPERSAND) && start.every((byte, i) => form[at + i] === byte);
  for (let at = 0; at < form.length; at++) {
    if (at % TURN_BYTES === 0) yield Math.min(TURN_BYTES, form.length - at);
    if (form[at] === start[0] && isAt(at)) return yield* unescaping(form.subarray(at + start.length));
  }
  throw new InputError("bad-parameter", `the form has no field ${name}`);
}

function* unescaping(rest: Uint8Array): Steps<Uint8Array> {
  const value = new Uint8Array(rest.length);
  const digitAt = (at: number): number => HEX_VALUES[rest[at] ?? 0] as number;
  let length = 0;
  for (let at = 0; at < rest.length && rest[at] !== AMPERSAND; at++) {
    if (length % TURN_BYTES === 0) yield Math.min(TURN_BYTES, rest.length - at);
    const byte = rest[at] as number;
    const escaped = byte === PERCENT ? 16 * digitAt(at + 1) + digitAt(at + 2) : Number.NaN;
    if (Number.isNaN(escaped)) value[length++] = byte === PLUS ? SPACE : byte;
    else {
      value[length++] = escaped;
      at += 2;
    }
  }
  return value.subarray(0, length);
}

/** Splits an upload into its certificates. A signature before the first key is a standalone revocation. Throws InputError. */
export function* certificatesIn(bytes: Uint8Array): Steps<Uint8Array[]> {
  const starts: number[] = [];
  let [at, packets, hasKey] = [0, 0, false];
  for (const { tag, body } of packetsOf(bytes)) {
    // Only packet headers are read here, so ten packets count as one step.
    if (packets % 10 === 0) yield 0;
    if (++packets > PACKETS_MAX) throw new InputError("too-large", `an upload has at most ${PACKETS_MAX} packets`);
    if (tag === TAG.secretKey || tag === TAG.secretSubkey) throw secretSent();
    hasKey ||= tag === TAG.key;
    if (!hasKey && tag !== TAG.signature)
      throw malformed(`a certificate begins with a public key, and this begins with a packet of type ${tag}`);
    if ((tag === TAG.key || !hasKey) && starts.push(at) > CERTIFICATES_MAX)
      throw new InputError(
        "too-large",
        `an upload has at most ${CERTIFICATES_MAX} certificates: \`starling pgp import\` sends more`,
      );
    at = body.byteOffset + body.length - bytes.byteOffset;
  }
  if (starts.length === 0) throw malformed("there is no certificate in the upload");
  return starts.map((start, i) => bytes.subarray(start, starts[i + 1]));
}
