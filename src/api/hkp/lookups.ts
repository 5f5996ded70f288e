import { InputError, present } from "../../kernel/assert.ts";
import { concatBytes } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { BufferedResponse, Env } from "../../runtime/env/env.ts";
import { Semaphore } from "../../storage/mutex.ts";
import { PLAIN_HEADERS, textAnswer } from "../listener/gateway-port.ts";
import { type HttpRequest, parseQuery, percentDecode } from "../listener/request.ts";
import { armoring } from "./armor.ts";
import { type Certificate, encodeCertificate, ownSignatures, PRIMARY, partsInOrder } from "./certificate.ts";
import type { Keyring, ShownNames } from "./keyring.ts";
import { type Hashing, readKey } from "./keys.ts";
import { TAG } from "./packets.ts";
import { identityOf, nameIn, type Search, searchOf } from "./search.ts";
import { type Signature, TYPE } from "./signatures.ts";
import type { Steps, Throttle } from "./throttle.ts";

// The read side of HKP: parses a lookup of either version of the protocol, and responds with certificates or with their index.

/** A request for certificates. It travels as JSON to a node that is ready. */
export interface Lookup {
  readonly search: Search;
  /** `binary` belongs to version 2 of the protocol. */
  readonly form: "armored" | "listing" | "binary";
  readonly names: ShownNames;
}

const VERSION_2 = /^\/pks\/v2\/certs\/by-(vfingerprint|keyid|identity)\/(.+)$/;

/** Null if the request is not a lookup. Throws InputError. */
export function lookupOf({ path, search }: Pick<HttpRequest, "path" | "search">, names: ShownNames): Lookup | null {
  const [, by, escaped = ""] = VERSION_2.exec(path) ?? [];
  if (by !== undefined) return { search: searchBy(by, percentDecode(escaped, "bad-path")), form: "binary", names };
  if (path !== "/pks/lookup") return null;
  const query = parseQuery(search);
  const op = query.get("op");
  if (op !== "get" && op !== "index" && op !== "vindex")
    throw new ProblemError("not-offered", "op is get or index", { status: op === undefined ? 400 : 501 });
  return { search: searchOf(query.get("search") ?? ""), form: op === "get" ? "armored" : "listing", names };
}

function searchBy(by: string, input: string): Search {
  const text = input.toLowerCase();
  if (by === "identity") return identityOf(text);
  if (by === "keyid" && /^[0-9a-f]{16}$/.test(text)) return { by: "id", text };
  if (by === "vfingerprint" && /^(?:04[0-9a-f]{40}|06[0-9a-f]{64})$/.test(text))
    return { by: "fingerprint", text: text.slice(2) };
  throw new InputError("bad-path", by === "keyid" ? "an id has 16 digits" : "write 04 or 06, then the fingerprint");
}

/** Limits concurrent lookups, because each holds its certificates in memory. The connection limit bounds the number of waiting lookups. */
export const LOOKUPS_MAX = 8;

/** Serves lookups from this node's records. */
export class Lookups {
  readonly #env: Pick<Env, "cryptography" | "clock">;
  readonly #keyring: Keyring;
  readonly #throttle: Throttle;
  readonly #slots = new Semaphore(LOOKUPS_MAX);

  constructor(env: Pick<Env, "cryptography" | "clock">, keyring: Keyring, throttle: Throttle) {
    this.#env = env;
    this.#keyring = keyring;
    this.#throttle = throttle;
  }

  /** Throws 503 `level-not-met`. */
  async answer(lookup: Lookup): Promise<BufferedResponse> {
    await this.#keyring.meetReadLevels();
    return this.#slots.run(() => this.#respond(lookup));
  }

  async #respond({ search, form, names }: Lookup): Promise<BufferedResponse> {
    const [{ cryptography, clock }, throttle] = [this.#env, this.#throttle];
    // Clients of protocol version 1 reject the whole response if it contains a version 6 key.
    const certificates = (await this.#keyring.find(search, names)).filter(
      (certificate) => form === "binary" || certificate.get(PRIMARY)?.packet.body[0] === 4,
    );
    if (certificates.length === 0) return textAnswer(404, "no certificate was found\n");
    if (form === "listing")
      return textAnswer(200, await throttle.finish(listingOf(cryptography, certificates, clock.wallMs() / 1000)));
    const encoded: Uint8Array[] = [];
    for (const certificate of certificates)
      encoded.push(await throttle.finish(encodeCertificate(cryptography, certificate)));
    const bytes = concatBytes(encoded);
    const type = form === "binary" ? "application/pgp-keys; armor=no" : "application/pgp-keys";
    return {
      status: 200,
      headers: { ...PLAIN_HEADERS, "content-type": type },
      body: form === "binary" ? bytes : await throttle.finish(armoring(bytes)),
    };
  }
}

/** The response to `op=index`, in the machine-readable format. */
export function* listingOf(hashing: Hashing, certificates: readonly Certificate[], nowSeconds: number): Steps<string> {
  let text = `info:1:${certificates.length}\n`;
  for (const certificate of certificates) text += `${(yield* linesOf(hashing, certificate, nowSeconds)).join("\n")}\n`;
  return text;
}

function* linesOf(hashing: Hashing, certificate: Certificate, nowSeconds: number): Steps<string[]> {
  const primary = present(certificate.get(PRIMARY), "a certificate that is shown has its key");
  const { fingerprint, algorithm, signing, madeSeconds } = readKey(hashing, primary.packet.body);
  const names: { readonly name: string; readonly newest: Signature | undefined }[] = [];
  for (const part of partsInOrder(certificate)) {
    if (part.packet.tag !== TAG.userId) continue;
    yield part.packet.body.length;
    const newest = (yield* ownSignatures(part)).findLast(({ type }) => type !== TYPE.approval);
    names.push({ name: escaped(nameIn(part.packet)), newest });
  }
  const direct = yield* ownSignatures(primary);
  const bindings = [
    ...direct.filter(({ type }) => type === TYPE.direct),
    ...names.flatMap(({ newest }) => newest ?? []),
  ];
  // A direct signature of version 4 usually names a revoker, and says nothing about the key's lifetime.
  const [newest] = bindings
    .filter(({ type, keyLifeSeconds }) => type !== TYPE.nameRevocation && (type !== TYPE.direct || keyLifeSeconds > 0))
    .sort((a, b) => b.madeSeconds - a.madeSeconds);
  const endSeconds = newest?.keyLifeSeconds ? madeSeconds + newest.keyLifeSeconds : null;
  const isRevoked = direct.some(({ type }) => type === TYPE.keyRevocation);
  const flags = `${isRevoked ? "r" : ""}${endSeconds !== null && endSeconds <= nowSeconds ? "e" : ""}`;
  return [
    ["pub", fingerprint.toUpperCase(), algorithm, signing?.bits, madeSeconds, endSeconds, flags].join(":"),
    ...names.map(({ name, newest: own }) =>
      ["uid", name, own?.madeSeconds, "", own?.type === TYPE.nameRevocation ? "r" : ""].join(":"),
    ),
  ];
}

function escaped(name: string): string {
  return name.replaceAll(/[^ -~]|[:%]/gu, (character) => encodeURIComponent(character));
}
