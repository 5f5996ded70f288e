import { concatBytes, EMPTY_BYTES, fromUtf8, toBase64, toHex } from "../../../kernel/bytes.ts";
import type { Cryptography, Hasher } from "../../../runtime/env/cryptography.ts";
import { finishInTurns } from "../../../storage/mutex.ts";
import { bodyError, bodyIncomplete } from "../../listener/body.ts";
import { CHECKSUMS, type Checksum, type ChecksumName } from "../records/layout.ts";
import { unframed } from "../wire/aws-chunked.ts";
import { s3Error } from "../wire/errors.ts";
import type { S3Request } from "../wire/request.ts";
import type { ChunkVerifier } from "../wire/sigv4.ts";
import { joinSmallParts } from "../wire/small-parts.ts";
import { type Element, parseXml } from "../wire/xml.ts";

// Streams the body of an S3 request, and verifies its length, hashes and checksums.

/** As in S3, for one PUT or one part. */
export const UPLOAD_BYTES_MAX: number = 5 * 2 ** 30;
/** 10,000 parts with their checksums, or 1,000 long keys. */
export const XML_BYTES_MAX: number = 4 * 2 ** 20;
/** A setting is checked in one turn of the event loop, and its concurrent values must fit into one record. */
export const SETTING_BYTES_MAX: number = 256 * 2 ** 10;

/** A body that is read as a whole is in memory as its pieces, joined, as text, and parsed. */
const WHOLE_COPIES = 5;

export function checksumNamed(text: string | undefined): ChecksumName | undefined {
  return CHECKSUMS.find((name) => name === text?.toLowerCase());
}

/** Bytes with their MD5 and a checksum, which are known once all bytes were read. */
export class ChecksummedBody implements AsyncIterable<Uint8Array> {
  readonly #source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  readonly #md5: Hasher;
  readonly #checksummer: { readonly name: ChecksumName; readonly hasher: Hasher } | undefined;
  isEmpty = true;
  md5: Uint8Array = EMPTY_BYTES;
  checksum: Checksum | undefined;

  constructor(
    hashing: Cryptography,
    source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    name: ChecksumName | undefined,
  ) {
    this.#source = source;
    this.#md5 = hashing.hasher("md5");
    this.#checksummer = name && { name, hasher: hashing.hasher(name) };
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    for await (const bytes of this.#source) {
      this.isEmpty &&= bytes.length === 0;
      this.#md5.update(bytes);
      this.#checksummer?.hasher.update(bytes);
      yield bytes;
    }
    this.md5 = this.#md5.digest();
    this.checksum = this.#checksummer && {
      name: this.#checksummer.name,
      value: toBase64(this.#checksummer.hasher.digest()),
    };
    this.verify();
  }

  /** Throws if the bytes differ from what the sender declared. */
  protected verify(): void {}
}

/** The body of a request, without its framing. The last read rejects if a hash or checksum from the client doesn't match. Checksums
 *  of unknown kinds are ignored, so that newer clients keep working. */
export class Payload extends ChecksummedBody {
  readonly #request: S3Request;
  readonly #trailers: ReadonlyMap<string, string>;
  #isUpload = false;

  /** @param name the checksum to compute; by default the one that the client sends. Null: the headers' checksums are not about the body */
  constructor(hashing: Cryptography, request: S3Request, check: ChunkVerifier | null, name?: ChecksumName | null) {
    const { headers } = request;
    const sent = CHECKSUMS.find(
      (algorithm) =>
        headers.has(`x-amz-checksum-${algorithm}`) || headers.get("x-amz-trailer") === `x-amz-checksum-${algorithm}`,
    );
    const trailers = new Map<string, string>();
    if (headers.has("content-md5") && !/^[A-Za-z0-9+/]{22}==$/.test(headers.get("content-md5") ?? ""))
      throw s3Error("InvalidDigest", "Content-MD5 must be the MD5 of the body, in base64");
    if (name && sent && name !== sent) throw s3Error("InvalidRequest", `this upload's parts have checksums of ${name}`);
    super(hashing, bodyOf(hashing, request, check, trailers), name === null ? undefined : (name ?? sent));
    this.#request = request;
    this.#trailers = trailers;
  }

  /** Refuses a request that has neither bytes nor a length, because a forgotten body would replace an object with nothing. */
  asUpload(): this {
    this.#isUpload = true;
    return this;
  }

  protected override verify(): void {
    const { headers, query } = this.#request;
    if (this.#isUpload && this.isEmpty && !headers.has("content-length") && !headers.has("transfer-encoding"))
      throw s3Error("MissingContentLength", "the request has no body: to store no bytes, send Content-Length: 0");
    const md5 = headers.get("content-md5");
    if (md5 !== undefined && md5 !== toBase64(this.md5))
      throw s3Error("BadDigest", "the body does not match its Content-MD5");
    const name = `x-amz-checksum-${this.checksum?.name}`;
    const sent = this.#trailers.get(name) ?? headers.get(name);
    if (sent === undefined && headers.get("x-amz-trailer") === name)
      throw s3Error("MalformedTrailerError", `the body is missing the trailer ${name}, which x-amz-trailer announces`);
    if (sent === undefined || sent === this.checksum?.value) return;
    const hint = query.has(name)
      ? ': the URL was presigned with the checksum of an empty body; set requestChecksumCalculation to "WHEN_REQUIRED"'
      : "";
    throw s3Error("BadDigest", `the body does not match its ${name}${hint}`);
  }

  async readAll(bytesMax: number): Promise<Uint8Array> {
    const parts: Uint8Array[] = [];
    let size = 0;
    for await (const bytes of this) {
      size += bytes.length;
      if (size > bytesMax)
        throw s3Error("MaxMessageLengthExceeded", `the body of this request can have at most ${bytesMax} bytes`);
      this.#request.call.budget?.receive(WHOLE_COPIES * bytes.length);
      parts.push(bytes);
    }
    return concatBytes(parts);
  }

  async xml(root: string, pause: () => Promise<void>, bytesMax: number = XML_BYTES_MAX): Promise<Element> {
    return finishInTurns(parseXml(fromUtf8(await this.readAll(bytesMax)), root), pause);
  }
}

async function* bodyOf(
  hashing: Cryptography,
  request: S3Request,
  check: ChunkVerifier | null,
  trailers: Map<string, string>,
): AsyncGenerator<Uint8Array> {
  const { headers } = request;
  const declaredHash = headers.get("x-amz-content-sha256") ?? "UNSIGNED-PAYLOAD";
  const isFramed = declaredHash.startsWith("STREAMING-");
  const announced = headers.get(isFramed ? "x-amz-decoded-content-length" : "content-length");
  const tooLarge = (): Error =>
    s3Error("EntityTooLarge", "a request can have at most 5 GiB: upload the object in parts");
  if (Number(announced) > UPLOAD_BYTES_MAX) throw tooLarge();
  const sha = isFramed || declaredHash === "UNSIGNED-PAYLOAD" ? null : hashing.hasher("sha256");
  const raw = rawBody(request);
  let size = 0;
  const verifier = declaredHash.includes("HMAC") ? check : null;
  for await (const bytes of isFramed ? joinSmallParts(unframed(hashing, raw, verifier, trailers)) : raw) {
    size += bytes.length;
    if (size > UPLOAD_BYTES_MAX) throw tooLarge();
    sha?.update(bytes);
    yield bytes;
  }
  if (announced !== undefined && Number(announced) !== size) throw bodyIncomplete();
  if (sha && toHex(sha.digest()) !== declaredHash)
    throw s3Error("XAmzContentSHA256Mismatch", "the body does not match its x-amz-content-sha256");
}

export async function* rawBody({ call, file, parts }: S3Request): AsyncGenerator<Uint8Array> {
  if (file) return yield* file;
  if (call.body) return yield call.body;
  try {
    yield* joinSmallParts(parts ?? call.source?.body?.values({ preventCancel: true }) ?? []);
  } catch (error) {
    throw bodyError(error);
  }
}
