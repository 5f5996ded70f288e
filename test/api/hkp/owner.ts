import { createHash, createPrivateKey, createPublicKey, type KeyObject, sign } from "node:crypto";

// Makes OpenPGP packets as a key's owner does, with none of the product's code. The keys are Ed25519 of version 4, as gpg makes them.

const MADE_SECONDS = 1_600_000_000;
const bytes = (...values: number[]): Buffer => Buffer.from(values);
const sha256 = (...parts: Buffer[]): Buffer => createHash("sha256").update(Buffer.concat(parts)).digest();

function wide(value: number, width: number): Buffer {
  const out = Buffer.alloc(width);
  out.writeUIntBE(value, 0, width);
  return out;
}

export function packet(tag: number, body: Uint8Array): Buffer {
  return Buffer.concat([bytes(0xc0 | tag, 255), wide(body.length, 4), body]);
}

export function field(type: number, value: Uint8Array): Buffer {
  return Buffer.concat([bytes(255), wide(value.length + 1, 4), bytes(type), value]);
}

export interface Signing {
  /** Seconds after the key was made. */
  readonly at?: number;
  readonly hashed?: readonly Buffer[];
  /** Fields that the signature doesn't cover. */
  readonly open?: readonly Buffer[];
}

export class Owner {
  readonly body: Buffer;
  readonly fingerprint: string;
  readonly #secret: KeyObject;

  /** The same name gives the same key. */
  constructor(name: string) {
    const key = Buffer.concat([Buffer.from("302e020100300506032b657004220420", "hex"), sha256(Buffer.from(name))]);
    this.#secret = createPrivateKey({ key, format: "der", type: "pkcs8" });
    const point = createPublicKey(this.#secret).export({ format: "der", type: "spki" }).subarray(-32);
    this.body = Buffer.concat([
      bytes(4),
      wide(MADE_SECONDS, 4),
      Buffer.from("16092b06010401da470f01010740", "hex"),
      point,
    ]);
    this.fingerprint = createHash("sha1").update(this.hashed).digest("hex");
  }

  get hashed(): Buffer {
    return Buffer.concat([bytes(0x99), wide(this.body.length, 2), this.body]);
  }

  /** The body of a signature. */
  sign(type: number, over: Buffer, { at = 0, hashed = [], open = [] }: Signing = {}): Buffer {
    const issuer = field(33, Buffer.from(`04${this.fingerprint}`, "hex"));
    const area = Buffer.concat([field(2, wide(MADE_SECONDS + at, 4)), issuer, ...hashed]);
    const signed = Buffer.concat([bytes(4, type, 22, 8), wide(area.length, 2), area]);
    const digest = sha256(over, signed, bytes(4, 255), wide(signed.length, 4));
    const raw = sign(null, digest, this.#secret);
    const numbers = [wide(256, 2), raw.subarray(0, 32), wide(256, 2), raw.subarray(32)];
    const rest = Buffer.concat(open);
    return Buffer.concat([signed, wide(rest.length, 2), rest, digest.subarray(0, 2), ...numbers]);
  }

  /** What a signature of a user ID covers. */
  overName(name: string): Buffer {
    return Buffer.concat([this.hashed, bytes(0xb4), wide(Buffer.byteLength(name), 4), Buffer.from(name)]);
  }

  name(name: string, signing?: Signing, type = 0x13): Buffer {
    return Buffer.concat([packet(13, Buffer.from(name)), packet(2, this.sign(type, this.overName(name), signing))]);
  }

  /** @param embedded replaces the subkey's own signature; null leaves it out */
  subkey(subkey: Owner, embedded?: Buffer | null): Buffer {
    const over = Buffer.concat([this.hashed, subkey.hashed]);
    const open = embedded === null ? [] : [field(32, embedded ?? subkey.sign(0x19, over))];
    return Buffer.concat([packet(14, subkey.body), packet(2, this.sign(0x18, over, { open }))]);
  }

  revocation(): Buffer {
    return packet(2, this.sign(0x20, this.hashed, { at: 100 }));
  }

  /** @param signatures have no open fields */
  approval(name: string, at: number, ...signatures: Buffer[]): Buffer {
    const hashes = signatures.map((body) => sha256(bytes(0x88), wide(body.length, 4), body));
    return this.name(name, { at, hashed: [field(37, Buffer.concat(hashes))] }, 0x16);
  }

  certificate(...parts: Buffer[]): Buffer<ArrayBuffer> {
    return Buffer.concat([packet(6, this.body), ...parts]);
  }
}

/** The sample certificate of RFC 9580, appendix A.3. */
export const VERSION_6 = {
  fingerprint: "cb186c4f0609a697e4d52dfa6c722b0c1f1e27c18a56708f6525ec27bad9acc9",
  bytes: Buffer.from(
    `xioGY4d/4xsAAAAg+U2nu0jWCmHlZ3BqZYfQMxmZu52JGggkLq2EVD34laPCsQYfGwoAAABCBYJjh3/jAwsJBwUVCg4IDAIWAAKbAwIeCSIhBssYbE8GCaaX5NUt+mxy
     KwwfHifBilZwj2Ul7Ce62azJBScJAgcCAAAAAK0oIBA+LX0ifsDm185Ecds2v8lwgyU2kCcUmKfvBXbAf6rhRYWzuQOwEn7E/aLwIwRaLsdry0+VcallHhSu4RN6HWaE
     QsiPlR4zxP/TP7mhfVEe7XWPxtnMUMtf15OyA51YBM4qBmOHf+MZAAAAIIaTJINn+eUBXbki+PSAld2nhJh/LVmFsS+60WyvXkQ1wpsGGBsKAAAALAWCY4d/4wKbDCIh
     BssYbE8GCaaX5NUt+mxyKwwfHifBilZwj2Ul7Ce62azJAAAAAAQBIKbpGG2dWTX8j+VjFM21J0hqWlEg+bdiojWnKfA5AQpWUWtnNwDEM0g12vYxoWM8Y81W+bHBw805
     I8kWVkXU6vFOi+HWvv/ira7ofJu16NnoUkhclkUrk0mXubZvyl4GBg==`,
    "base64",
  ),
};
