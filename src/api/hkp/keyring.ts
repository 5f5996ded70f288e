import type { Row } from "../../../crdt/index.ts";
import { type PlainChange, type PlainOp, REMOVE_ALL, type RoutedRows, seenIn, type Writer } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, utf8 } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { addTo, CERTIFICATE_BYTES_MAX, type Certificate, PRIMARY, sizeOf } from "./certificate.ts";
import { readKey } from "./keys.ts";
import { BUCKET, certificateIn, ENABLE, opsToStore } from "./layout.ts";
import { encodePacket, malformed, type Packet, packetsOf, TAG } from "./packets.ts";
import { addressIn, matches, nameIn, type Search, TERMS_MAX, termOf, termsOf } from "./search.ts";
import { REVOCATIONS, readSignature, TYPE } from "./signatures.ts";
import { TURN_BYTES } from "./throttle.ts";
import { fits, isSignedBy, tooLarge, Validation, type ValidationParts } from "./validation.ts";

/** The most certificates that a search reads, and the most that it returns. */
export const CANDIDATES_MAX = 1_000;
export const HITS_MAX = 100;
export const HITS_BYTES_MAX: number = 8 * 2 ** 20;
/** A write takes one turn of the event loop, so a larger certificate is stored in several writes. */
export const OPS_AT_ONCE = 100;

export type ShownNames = "all" | "confirmed";

export interface Added {
  readonly fingerprint: string;
  readonly outcome: "inserted" | "updated" | "unchanged";
  readonly leftOut: ReadonlyMap<string, number>;
}

/** Stores, finds and erases the cluster's OpenPGP certificates, which are kept in ordinary records. */
export class Keyring {
  readonly #records: RoutedRows;
  readonly #parts: ValidationParts;

  constructor(records: RoutedRows, parts: ValidationParts) {
    this.#records = records;
    this.#parts = parts;
  }

  #rowOf(fingerprint: string): Promise<Row> {
    return this.#records.read({ bucket: BUCKET.certificates, key: fingerprint });
  }

  #certificateIn(row: Row): Promise<Certificate> {
    return this.#parts.pace.finish(certificateIn(this.#parts.cryptography, row));
  }

  #termsOf(certificate: Certificate): Promise<Set<string>> {
    return this.#parts.pace.finish(termsOf(this.#parts.cryptography, certificate));
  }

  async #has(bucket: string, key: string): Promise<boolean> {
    return (await this.#records.read({ bucket, key })).cells.size > 0;
  }

  /** Waits until this node meets the read consistency levels of the buckets. Throws 503 `level-not-met`. */
  async meetReadLevels(): Promise<void> {
    await Promise.all(Object.values(BUCKET).map((bucket) => this.#records.meetReadLevel(bucket)));
  }

  /** A write needs no other node if this node has its key. But reporting the key as missing is a read, so that waits for the read level. */
  async #readLocallyOrAtLevel<T>(read: () => Promise<T | undefined>): Promise<T | undefined> {
    const local = await read();
    if (local !== undefined) return local;
    await this.meetReadLevels();
    return read();
  }

  async find(search: Search, names: ShownNames): Promise<Certificate[]> {
    const exactMatch = search.by === "fingerprint" && (await this.#readVisible(search.text, names));
    // Anybody can list somebody else's key as a subkey. Such a certificate must not be returned along with the real one.
    if (exactMatch) return [exactMatch];
    const term = `${termOf(search)}/`;
    const { keys } = await this.#records.keys(BUCKET.index, term, undefined, CANDIDATES_MAX);
    const { cryptography, pace } = this.#parts;
    const hits: Certificate[] = [];
    let bytes = 0;
    for (const key of keys) {
      const certificate = await this.#readVisible(key.slice(term.length), names);
      if (!certificate || !(await pace.finish(matches(cryptography, certificate, search)))) continue;
      bytes += sizeOf(certificate);
      if (hits.push(certificate) >= HITS_MAX || bytes >= HITS_BYTES_MAX) break;
    }
    return hits;
  }

  async #readVisible(fingerprint: string, names: ShownNames): Promise<Certificate | null> {
    if (!/^[0-9a-f]{40,64}$/.test(fingerprint)) return null;
    const [row, isForgotten] = await Promise.all([this.#rowOf(fingerprint), this.#has(BUCKET.forgotten, fingerprint)]);
    const certificate = await this.#certificateIn(row);
    if (!certificate.has(PRIMARY) || isForgotten) return null;
    for (const [name, { packet }] of names === "confirmed" ? certificate : []) {
      if (packet.tag !== TAG.userId && packet.tag !== TAG.photo) continue;
      const address = packet.tag === TAG.userId ? addressIn(nameIn(packet)) : null;
      if (address === null || !(await this.#has(BUCKET.confirmed, `${fingerprint}/${address}`)))
        certificate.delete(name);
    }
    return certificate;
  }

  /** Adds the new packets of one certificate, or a standalone revocation. If it throws InputError, nothing has changed. */
  async add(writer: Writer, sent: Uint8Array): Promise<Added> {
    const { cryptography, pace } = this.#parts;
    const [first] = packetsOf(sent);
    if (!first || !fits(first)) throw malformed("the key or the revocation is too large for a packet");
    const primary = first.tag === TAG.key ? first : await this.#findSigningKey(first);
    const key = readKey(cryptography, primary.body);
    const { fingerprint } = key;
    if (await this.#has(BUCKET.forgotten, fingerprint))
      throw new ProblemError("forgotten", `${fingerprint} was forgotten here, and can't be uploaded again`, {
        status: 410,
      });
    const row = await this.#rowOf(fingerprint);
    const stored = await this.#certificateIn(row);
    const validation = new Validation(this.#parts, key, stored);
    await validation.take(primary === first ? sent : concatBytes([encodePacket(primary), sent]));
    const { merged, added, leftOut } = validation;
    if (merged.size === 0)
      throw malformed(`${fingerprint} has no signature of its own key that this server can verify`);
    addTo(merged, PRIMARY, primary);
    if (sizeOf(merged) > CERTIFICATE_BYTES_MAX && !isOnlyRevoking(added, stored)) throw tooLarge(key);
    const terms = await this.#newTermsOf(merged, stored);
    const entries = terms.map((term) => ({ ...entryOf(term, fingerprint), ops: ENABLE }));
    const changes = this.#changesTo(fingerprint, row, await pace.finish(opsToStore(row, merged)));
    // The index terms are written with the first change that makes anything new visible, because a repeated upload assumes that the terms
    // of visible packets are stored. In a home, the terms may be in other shards, and are written before that change.
    const withTerms = stored.has(PRIMARY) ? 0 : changes.length - 1;
    for (const [i, change] of changes.entries()) {
      await pace.spend(TURN_BYTES * (change.ops.length / OPS_AT_ONCE));
      await this.#records.write(writer, i === withTerms ? [change, ...entries] : [change]);
    }
    return {
      fingerprint,
      leftOut,
      outcome: !stored.has(PRIMARY) ? "inserted" : added.size > 0 ? "updated" : "unchanged",
    };
  }

  async #newTermsOf(merged: Certificate, stored: Certificate): Promise<string[]> {
    const { cryptography, pace } = this.#parts;
    const known = stored.has(PRIMARY) ? await this.#termsOf(stored) : new Set<string>();
    return [...(await pace.finish(termsOf(cryptography, merged, known, TERMS_MAX)))];
  }

  #changesTo(fingerprint: string, row: Row, ops: readonly PlainOp[]): PlainChange[] {
    const opsMax = Math.min(this.#records.opsMax, OPS_AT_ONCE);
    const place = { bucket: BUCKET.certificates, key: fingerprint, seen: seenIn(row) };
    return Array.from({ length: Math.ceil(ops.length / opsMax) }, (_, i) => ({
      ...place,
      ops: ops.slice(i * opsMax, (i + 1) * opsMax),
    }));
  }

  async #findSigningKey({ body }: Packet): Promise<Packet> {
    const { type, issuer } = readSignature(body);
    if (type !== TYPE.keyRevocation || issuer === null)
      throw malformed("a signature without its key is accepted only if it revokes the key");
    const signingKey = await this.#readLocallyOrAtLevel(async () => {
      const candidates = await this.find({ by: "id", text: issuer }, "all");
      for (const packet of candidates.flatMap((candidate) => candidate.get(PRIMARY)?.packet ?? [])) {
        const key = readKey(this.#parts.cryptography, packet.body);
        if (await isSignedBy(this.#parts.cryptography, key, readSignature(body), key.hashed)) return packet;
      }
      return undefined;
    });
    if (signingKey) return signingKey;
    throw new InputError("not-found", `no key here has made this revocation: send the key ${issuer} with it`);
  }

  /** Forgets a certificate if its primary key has signed the text `forget FINGERPRINT`. Throws InputError. */
  async forget(writer: Writer, fingerprint: string, request: Packet): Promise<void> {
    const { cryptography } = this.#parts;
    if (await this.#has(BUCKET.forgotten, fingerprint)) return;
    const primary = await this.#readLocallyOrAtLevel(async () =>
      (await this.#certificateIn(await this.#rowOf(fingerprint))).get(PRIMARY),
    );
    if (!primary) throw new InputError("not-found", `there is no certificate ${fingerprint}`);
    const [key, signature] = [readKey(cryptography, primary.packet.body), readSignature(request.body)];
    const texts = [fingerprint, fingerprint.toUpperCase()].flatMap((spelling) =>
      ["", "\n", "\r\n"].map((end) => `forget ${spelling}${end}`),
    );
    for (const text of signature.type === TYPE.binary || signature.type === TYPE.text ? texts : []) {
      if (!(await isSignedBy(cryptography, key, signature, utf8(text)))) continue;
      const reason = "the key has asked for it";
      await this.#records.write(writer, [{ bucket: BUCKET.forgotten, key: fingerprint, ops: ENABLE, reason }]);
      return;
    }
    throw new InputError("forbidden", `the primary key has not signed the line "forget ${fingerprint.toUpperCase()}"`);
  }

  /** Deletes the stored records of a forgotten certificate. Until then, its flag hides it. */
  async erase(fingerprint: string): Promise<void> {
    if (!(await this.#has(BUCKET.forgotten, fingerprint))) return;
    const row = await this.#rowOf(fingerprint);
    if (row.cells.size === 0) return;
    const addresses = await this.#records.keys(BUCKET.confirmed, `${fingerprint}/`, undefined);
    const confirmed = addresses.keys.map((key) => ({ bucket: BUCKET.confirmed, key }));
    const terms = [...(await this.#termsOf(await this.#certificateIn(row)))];
    const removal = { ops: REMOVE_ALL, reason: "forgotten" };
    const remove = (keys: readonly Pick<PlainChange, "bucket" | "key">[]): Promise<unknown> =>
      this.#records.write(
        null,
        keys.map(({ bucket, key }) => ({ bucket, key, ...removal })),
      );
    // The certificate is deleted last, because its index terms can only be derived from it.
    for (let i = 0; i < terms.length; i += TERMS_MAX)
      await remove(terms.slice(i, i + TERMS_MAX).map((term) => entryOf(term, fingerprint)));
    for (let i = 0; i < confirmed.length; i += TERMS_MAX) await remove(confirmed.slice(i, i + TERMS_MAX));
    await this.#records.write(null, [{ bucket: BUCKET.certificates, key: fingerprint, seen: seenIn(row), ...removal }]);
  }
}

function entryOf(term: string, fingerprint: string): Pick<PlainChange, "bucket" | "key"> {
  return { bucket: BUCKET.index, key: `${term}/${fingerprint}` };
}

/** The owner of a certificate that has reached the size limit can still revoke its existing parts. */
function isOnlyRevoking(added: Certificate, stored: Certificate): boolean {
  return [...added].every(
    ([name, { signatures }]) =>
      stored.has(name) && [...signatures.values()].every((body) => REVOCATIONS.includes(readSignature(body).type)),
  );
}
