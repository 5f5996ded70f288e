import { concatBytes, fromBase64, toBase64 } from "../../kernel/bytes.ts";
import { bigEndian } from "../../kernel/cursor.ts";
import { textOf } from "../../kernel/saved-text.ts";
import { malformed } from "./packets.ts";

// The text form of OpenPGP (RFC 9580, section 6).

const BEGIN = /^-----BEGIN PGP ([A-Z ]+)-----$/;

/** The packets of a file, which may be binary or text. */
export function packetBytesOf(file: Uint8Array): Uint8Array {
  const [first = 0, second = 0] = file;
  const hasMark = (first === 0xef && second === 0xbb) || first + second === 0xff + 0xfe;
  return first >= 0x80 && !hasMark ? file : withoutArmor(textOf(file));
}

/** Joins all blocks of a text. Text between them is ignored, and so are checksums, as the RFC asks. */
export function withoutArmor(text: string): Uint8Array {
  const blocks: Uint8Array[] = [];
  let lines: string[] | null = null;
  for (const raw of text.split(/\r\n?|\n/)) {
    const line = raw.trim();
    const kind = BEGIN.exec(line)?.[1];
    if (kind?.startsWith("PRIVATE")) throw secretSent();
    if (kind !== undefined) lines = [];
    else if (lines && line.startsWith("-----END PGP ")) {
      blocks.push(decoded(lines));
      lines = null;
    } else if (!line.includes(":") && !/^=[^=]{4}$/.test(line)) lines?.push(line);
  }
  if (lines) throw malformed("the text is cut off: a block has no line -----END PGP …");
  if (blocks.length === 0) throw malformed("the text has no line -----BEGIN PGP PUBLIC KEY BLOCK-----");
  return concatBytes(blocks);
}

function decoded(lines: readonly string[]): Uint8Array {
  const text = lines.join("");
  if (!/^[A-Za-z0-9+/]*={0,2}$/.test(text) || text.length % 4 !== 0)
    throw malformed("a block is no base64: was it changed on its way, or sent in a form without escaping + and =?");
  return fromBase64(text);
}

export function secretSent(): Error {
  return malformed("this is a secret key, and nothing of it was stored: send the output of `gpg --export`");
}

/** Old versions of gpg need the checksum. */
export function withArmor(bytes: Uint8Array): string {
  const lines = toBase64(bytes).replaceAll(/.{1,64}/g, "$&\n");
  const sum = toBase64(bigEndian(crc24(bytes), 3));
  return `-----BEGIN PGP PUBLIC KEY BLOCK-----\n\n${lines}=${sum}\n-----END PGP PUBLIC KEY BLOCK-----\n`;
}

function crc24(bytes: Uint8Array): number {
  let crc = 0xb704ce;
  for (const byte of bytes) {
    crc ^= byte << 16;
    for (let bit = 0; bit < 8; bit++) crc = (crc << 1) ^ (crc & 0x800000 ? 0x1864cfb : 0);
  }
  return crc;
}
