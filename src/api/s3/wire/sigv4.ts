import { fromBinaryString, toBinaryString } from "../../../kernel/binary-string.ts";
import { concatBytes, EMPTY_BYTES, toBase64, toHex, utf8 } from "../../../kernel/bytes.ts";
import { equalMacs } from "../../../kernel/mac.ts";
import { type Cryptography, hashOf, hmac } from "../../../runtime/env/cryptography.ts";
import { compareUtf8 } from "../../../storage/key-order.ts";
import { s3Error } from "./errors.ts";
import { pathEncode, type S3Request, uriEncode } from "./request.ts";

// Verifies AWS signatures of versions 4 and 2: in headers, presigned URLs, forms and chunked bodies.

type Hashing = Pick<Cryptography, "hasher">;

const ALGORITHM = "AWS4-HMAC-SHA256";
const SKEW_MS = 15 * 60_000;
const WEEK_SECONDS = 7 * 86_400;

/** Verifies the next chunk of a body that is sent in signed chunks. The trailers are the last chunk. */
export type ChunkVerifier = (kind: "PAYLOAD" | "TRAILER", sha256: Uint8Array, signature: string) => void;

/** The identity that a request claims, not yet verified. */
export interface SignatureClaim {
  readonly accessKey: string;
  /** Throws 403 if the signature is not valid at this time. */
  checkTime(nowMs: number): void;
  /** Throws 403 unless this secret made the signature. */
  verify(secret: string): ChunkVerifier | null;
}

/** Null if the request is not signed. */
export function claimOf(hashing: Hashing, request: S3Request): SignatureClaim | null {
  const { query, headers } = request;
  const header = headers.get("authorization");
  if (query.has("X-Amz-Signature")) return version4(hashing, request, (name) => query.get(`X-Amz-${name}`), true);
  if (query.has("AWSAccessKeyId")) return version2(hashing, request, null);
  if (header === undefined || header === "") return null;
  if (header.startsWith("AWS ")) return version2(hashing, request, header.slice(4));
  if (!header.startsWith(`${ALGORITHM} `))
    throw s3Error("InvalidArgument", "sign the request as AWS does, with the access key and the secret key of a token");
  const fields = header.slice(ALGORITHM.length).split(",");
  const named = new Map(fields.map((field) => field.trim().split("=", 2) as [string, string]));
  return version4(hashing, request, (name) => named.get(name), false);
}

/** A form signs its policy, which has the expiry time. Null if the form is not signed. */
export function claimOfForm(hashing: Hashing, fields: ReadonlyMap<string, string>): SignatureClaim | null {
  const credential = fields.get("x-amz-credential");
  const [accessKey = fields.get("awsaccesskeyid"), ...scope] = credential?.split("/") ?? [];
  if (accessKey === undefined) return null;
  const [policy, signature] = [
    fields.get("policy"),
    fields.get(credential === undefined ? "signature" : "x-amz-signature"),
  ];
  if (policy === undefined || signature === undefined || (credential !== undefined && scope.length !== 4))
    throw s3Error("InvalidArgument", "a signed form needs a policy, a complete credential and a signature");
  const verify = (secret: string): null => {
    mustMatch(
      credential === undefined ? signVersion2(hashing, secret, utf8(policy)) : signerOf(hashing, secret, scope)(policy),
      signature,
    );
    return null;
  };
  return { accessKey, checkTime: () => {}, verify };
}

function mustMatch(expected: string, received: string): void {
  if (!equalMacs(utf8(expected), utf8(received)))
    throw s3Error(
      "SignatureDoesNotMatch",
      "the signature is wrong: check the secret key, and that proxies pass Host on unchanged",
    );
}

/** A signing key costs four HMACs, and a client uses the same key for a day. The cache is cleared when it reaches this size. */
const SIGNING_KEYS_MAX = 256;
const signingKeys = new Map<string, Uint8Array>();

/** @param scope day, region, service and `aws4_request`. Any region is accepted, because clients make one up */
function signerOf(hashing: Hashing, secret: string, scope: readonly string[]): (text: string) => string {
  const name = `${secret}/${scope.join("/")}`;
  const key =
    signingKeys.get(name) ??
    scope.reduce((derivedKey, part) => hmac(hashing, "sha256", derivedKey, utf8(part)), utf8(`AWS4${secret}`));
  if (signingKeys.size >= SIGNING_KEYS_MAX) signingKeys.clear();
  signingKeys.set(name, key);
  return (text) => toHex(hmac(hashing, "sha256", key, utf8(text)));
}

function signVersion2(hashing: Hashing, secret: string, text: Uint8Array): string {
  return toBase64(hmac(hashing, "sha1", utf8(secret), text));
}

function mustBeNow(signedMs: number, nowMs: number): void {
  if (!(signedMs >= 0)) throw s3Error("AccessDenied", "a signed request needs a valid Date or X-Amz-Date");
  if (Math.abs(nowMs - signedMs) > SKEW_MS)
    throw s3Error("RequestTimeTooSkewed", "the clocks of the client and this node differ by more than 15 minutes");
}

function mustNotBeExpired(untilMs: number, nowMs: number): void {
  if (!(nowMs <= untilMs)) throw s3Error("AccessDenied", "Request has expired");
}

const byName = ([a, x]: readonly string[], [b, y]: readonly string[]): number =>
  compareUtf8(a ?? "", b ?? "") || compareUtf8(x ?? "", y ?? "");

function version4(
  hashing: Hashing,
  request: S3Request,
  field: (name: string) => string | undefined,
  isUrl: boolean,
): SignatureClaim {
  const { call, headers } = request;
  const [accessKey = "", ...scope] = field("Credential")?.split("/") ?? [];
  const [signed, signature] = [field("SignedHeaders")?.split(";"), field("Signature")];
  if (scope.length !== 4 || !signed || signature === undefined)
    throw s3Error("AuthorizationHeaderMalformed", "a signature needs Credential, SignedHeaders and Signature");
  const dateText = (isUrl ? field("Date") : (headers.get("x-amz-date") ?? headers.get("date"))) ?? "";
  const signedMs = Date.parse(dateText.replace(/^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/, "$1-$2-$3T$4:$5:$6Z"));
  const sha = (bytes: Uint8Array): string => toHex(hashOf(hashing, "sha256", bytes));
  const checkTime = (nowMs: number): void => {
    mustBeNow(signedMs, isUrl ? Math.min(nowMs, signedMs) : nowMs);
    if (!isUrl) return;
    const seconds = Number(field("Expires"));
    if (!(seconds <= WEEK_SECONDS)) throw s3Error("AccessDenied", "a presigned URL can be valid for at most a week");
    mustNotBeExpired(signedMs + 1_000 * seconds, nowMs);
  };
  const verify = (secret: string): ChunkVerifier => {
    const unsigned = [...headers.keys()].find((name) => /^(?:x-amz-|host$)/.test(name) && !signed.includes(name));
    if (unsigned) throw s3Error("AccessDenied", `the header ${unsigned} must be signed`);
    const pairs = request.pairs.filter(([name]) => name !== "X-Amz-Signature").map((pair) => pair.map(uriEncode));
    const rest = [
      pairs
        .sort(byName)
        .map((pair) => pair.join("="))
        .join("&"),
      ...signed.map((name) => `${name}:${(headers.get(name) ?? "").replace(/[ \t]+/g, " ")}`),
      "",
      signed.join(";"),
      headers.get("x-amz-content-sha256") ?? (isUrl ? "UNSIGNED-PAYLOAD" : sha(EMPTY_BYTES)),
    ];
    const sign = signerOf(hashing, secret, scope);
    const head = [new Date(signedMs).toISOString().replace(/[-:]|\.\d+/g, ""), scope.join("/")];
    const signatureFor = (path: string): string =>
      sign([ALGORITHM, ...head, sha(fromBinaryString([call.method, path, ...rest].join("\n")))].join("\n"));
    // Clients sign the path as they send it. A proxy may have encoded it in another way since.
    const expected = signatureFor(call.path);
    if (!equalMacs(utf8(expected), utf8(signature)))
      mustMatch(signatureFor(pathEncode(decodeURIComponent(call.path))), signature);
    let previousSignature = signature;
    return (kind, sha256, received) => {
      const hashes = kind === "PAYLOAD" ? [sha(EMPTY_BYTES), toHex(sha256)] : [toHex(sha256)];
      previousSignature = sign([`${ALGORITHM}-${kind}`, ...head, previousSignature, ...hashes].join("\n"));
      mustMatch(previousSignature, received);
    };
  };
  return { accessKey, checkTime, verify };
}

/** The parameters that version 2 signs. */
const SIGNED_PARAMETER =
  /^(?:acl|cors|delete|lifecycle|location|partNumber|policy|response-[a-z-]+|tagging|uploadId|uploads|versionId|versioning|versions)$/;

/** boto3 and s3cmd still presign URLs in this way. @param header `key:signature`; null for a URL */
function version2(hashing: Hashing, request: S3Request, header: string | null): SignatureClaim {
  const { call, query, pairs } = request;
  const [accessKey, signature] = header?.split(":") ?? [query.get("AWSAccessKeyId"), query.get("Signature")];
  if (accessKey === undefined || signature === undefined)
    throw s3Error("InvalidArgument", "a signature of version 2 needs an access key and a signature");
  const headers = request.headers;
  const date = header === null ? query.get("Expires") : headers.has("x-amz-date") ? "" : headers.get("date");
  const checkTime = (nowMs: number): void =>
    header === null
      ? mustNotBeExpired(1_000 * Number(date), nowMs)
      : mustBeNow(Date.parse(headers.get("x-amz-date") ?? date ?? ""), nowMs);
  const verify = (secret: string): null => {
    if (call.method !== "GET" && (query.has("publicAccessBlock") || query.has("ownershipControls")))
      throw s3Error("AccessDenied", "a signature of version 2 doesn't cover this call: sign with version 4");
    const amzEntries = (all: Iterable<readonly [string, string]>): (readonly [string, string])[] =>
      [...all].filter(([name]) => /^x-amz-/i.test(name)).map(([name, value]) => [name.toLowerCase(), value]);
    const inUrl = amzEntries(pairs).map(([name, value]) => [name, toBinaryString(utf8(value))] as const);
    const amazon = [...new Map([...amzEntries(headers), ...inUrl])].sort(byName).map((pair) => pair.join(":"));
    const lines = [
      call.method,
      headers.get("content-md5") ?? "",
      headers.get("content-type") ?? "",
      date ?? "",
      ...amazon,
    ];
    const parameters = pairs.filter(([name]) => SIGNED_PARAMETER.test(name)).sort(byName);
    const search = parameters.map(([name, value]) => (value === "" ? name : `${name}=${value}`)).join("&");
    const fullPath = request.isHosted ? `/${request.bucket}${call.path}` : call.path;
    const path = request.key === "" && request.bucket !== "" ? `/${request.bucket}/` : fullPath;
    const resource = utf8(search === "" ? path : `${path}?${search}`);
    mustMatch(
      signVersion2(hashing, secret, concatBytes([fromBinaryString(`${lines.join("\n")}\n`), resource])),
      signature,
    );
    return null;
  };
  return { accessKey, checkTime, verify };
}
