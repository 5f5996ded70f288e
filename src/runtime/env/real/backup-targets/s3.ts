import { readFileSync } from "node:fs";
import { request as plain } from "node:http";
import { request as secure } from "node:https";
import { setTimeout as pause } from "node:timers/promises";
import { InputError } from "../../../../kernel/assert.ts";
import { concatBytes } from "../../../../kernel/bytes.ts";
import { badPlace, type Target, TargetError, type TargetFile } from "../../backup-target.ts";
import { forgetRoleKeys, roleKeys } from "./aws-roles.ts";
import { type AwsSettings, awsSettingsOf, type Environment } from "./aws-settings.ts";
import { digestsOf, type S3Keys, type S3Request, signS3 } from "./s3-signature.ts";

// The backup target for S3 and compatible servers: a small client with only the calls that backups need.

const ENTITIES: Readonly<Record<string, string>> = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'" };

/** A folder in a bucket of S3, or of a server that speaks the same protocol. */
export interface S3Place extends AwsSettings {
  readonly bucket: string;
  /** The parts of the path within the bucket. */
  readonly prefix: readonly string[];
}

interface Limits {
  /** A request is retried after this much silence. Uploads get extra time, enough for 10 kB/s. */
  readonly silenceMs: number;
  /** The pause before the second attempt. Each further pause is twice as long. */
  readonly pauseMs: number;
  /** Longer responses are refused. */
  readonly answerBytes: number;
}

/** The largest file of a backup has 64 MiB, and may grow a little when it is compressed and encrypted. */
const LIMITS: Limits = { silenceMs: 30_000, pauseMs: 250, answerBytes: 65 * 2 ** 20 };
const SENT_BYTES_PER_MS = 10;

/** Wider than Amazon's rule: at Google Cloud Storage, a bucket's name may have underscores, and with dots up to 222 characters. */
const PLACE = /^s3:\/\/([a-z0-9][a-z0-9._-]{1,220}[a-z0-9])(?:\/([^?#]*))?$/i;

/** Reads `s3://bucket/prefix`, and the rest from AWS' usual variables. Throws InputError `bad-backup-place`. */
export function s3PlaceOf(place: string, environment: Environment): S3Place {
  const [, bucket = "", path = ""] = PLACE.exec(place) ?? [];
  if (bucket === "") throw badPlace(place, "a bucket of S3 looks like s3://bucket/prefix");
  try {
    return { ...awsSettingsOf(bucket, environment, textIn), bucket, prefix: partsOf(path) };
  } catch (error) {
    throw error instanceof InputError ? badPlace(place, error.message) : error;
  }
}

/** As for AWS' tools, a file that can't be read counts as absent. */
function textIn(path: string): string | null {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return null;
  }
}

export function s3Target(place: S3Place, limits: Limits = LIMITS): Target {
  const root = [...partsOf(place.endpoint.pathname), ...(place.isBucketInHost ? [] : [place.bucket])];
  const send = async (
    method: S3Request["method"],
    path: readonly string[],
    { query = {}, body = NOTHING }: { readonly query?: S3Request["query"]; readonly body?: Uint8Array } = {},
  ): Promise<S3Response> => {
    const request = { method, host: place.endpoint.host, path: [...root, ...path], query, body: await digestsOf(body) };
    return sendWithRetries(place, request, body, limits);
  };
  const pathOf = (name: string): string[] => [...place.prefix, ...partsOf(name)];
  return {
    async put(name, body) {
      bodyOrThrow(await send("PUT", pathOf(name), { body }));
    },
    async get(name) {
      const response = await send("GET", pathOf(name));
      return response.missing === "NoSuchKey" ? null : bodyOrThrow(response);
    },
    async *list(folder) {
      const prefix = pathOf(folder)
        .map((part) => `${part}/`)
        .join("");
      const prefixLength = place.prefix.map((part) => `${part}/`).join("").length;
      const tokens = new Set<string>();
      for (let token: string | null = ""; token !== null;) {
        const query = { "list-type": "2", prefix, ...(token !== "" && { "continuation-token": token }) };
        const response = await send("GET", [], { query });
        const page = readList(new TextDecoder().decode(bodyOrThrow(response)), prefix);
        if (typeof page === "string") throw new TargetError(`${response.about}: ${page}`);
        tokens.add(token);
        if (page.next !== null && tokens.has(page.next))
          throw new TargetError(`${response.about}: the listing goes in a circle: a NextContinuationToken came twice`);
        for (const file of page.files) yield { ...file, name: file.name.slice(prefixLength) };
        token = page.next;
      }
    },
    async remove(name) {
      const response = await send("DELETE", pathOf(name));
      if (response.missing !== "NoSuchKey") bodyOrThrow(response);
    },
  };
}

const NOTHING = new Uint8Array();

function partsOf(path: string): string[] {
  return path.split("/").filter((part) => part !== "");
}

interface S3Response {
  readonly about: string;
  /** The code of a 404, such as NoSuchKey or NoSuchBucket; null on success. */
  readonly missing: string | null;
  readonly body: Uint8Array;
}

function bodyOrThrow({ about, missing, body }: S3Response): Uint8Array {
  if (missing !== null) throw new TargetError(`${about}: 404 ${missing}`);
  return body;
}

const TRANSIENT_STATUSES = [408, 429, 500, 502, 503, 504];
/** Errors that are transient whatever their status. The last two mean that the body was damaged in transit. */
const TRANSIENT_CODES = new Set([
  ..."RequestTimeout RequestTimeoutException PriorRequestNotComplete OperationAborted InternalError".split(" "),
  ..."SlowDown Throttling ThrottlingException RequestLimitExceeded BadDigest IncompleteBody".split(" "),
]);
/** Errors that new keys of a role may resolve. */
const EXPIRED_CODES = ["ExpiredToken", "TokenRefreshRequired"];
const PAUSE_MAX_MS = 20_000;

/** Retries a request on transient failures. All requests are idempotent. */
async function sendWithRetries(
  place: S3Place,
  request: S3Request,
  sent: Uint8Array,
  limits: Limits,
): Promise<S3Response> {
  const about = `${request.method} ${place.endpoint.origin}/${request.path.join("/")}`;
  const isFile = request.method === "GET" && !("list-type" in request.query);
  for (let attempt = 1; ; attempt++) {
    const keys = await keysOf(place);
    const { status, body, why } = "status" in keys ? keys : await sendOnce(place, keys, request, sent, limits);
    const text = status < 300 && isFile ? "" : new TextDecoder().decode(body);
    const code = elementIn(text, "Code");
    // A gateway in front of the server may respond to any request with its own HTML page.
    const isPage = /^\s*<(?:!doctype html|html)/i.test(text);
    if (status < 300 && code === null && !isPage) return { about, missing: null, body };
    if (status === 404 && (code !== null || text === "")) return { about, missing: code ?? "NoSuchKey", body };
    const details = [
      status,
      code,
      isPage ? "with a web page, which is not an S3 response" : elementIn(text, "Message"),
    ];
    const reason = why ?? details.filter((part) => part !== null).join(" ");
    if (typeof place.keys !== "function" && EXPIRED_CODES.includes(code ?? "")) forgetRoleKeys(place.keys);
    else if (!TRANSIENT_STATUSES.includes(status) && !TRANSIENT_CODES.has(code ?? ""))
      throw new TargetError(`${about}: ${reason}`);
    if (attempt >= place.attempts) throw new TargetError(`${about}: ${reason} (${attempt} attempts)`);
    await pause(Math.min(PAUSE_MAX_MS, limits.pauseMs * 2 ** (attempt - 1)));
  }
}

interface Raw {
  readonly status: number;
  readonly body: Uint8Array;
  /** Why no usable response arrived. */
  readonly why?: string;
}

const failed = (status: number, why: string): Raw => ({ status, body: NOTHING, why });

/** Returns the keys for one attempt, or its failure. Rejects if a role's keys can't be fetched: AWS' library has already retried that. */
async function keysOf({ keys }: S3Place): Promise<S3Keys | Raw> {
  try {
    return typeof keys === "function" ? keys() : await roleKeys(keys);
  } catch (error) {
    // The program that renews the keys may be in the middle of writing their file.
    if (error instanceof InputError) return failed(503, error.message);
    throw error;
  }
}

/** Sends one attempt. This doesn't use `fetch`, which can't be given the authorities to trust. */
function sendOnce(place: S3Place, keys: S3Keys, request: S3Request, sent: Uint8Array, limits: Limits): Promise<Raw> {
  const { silenceMs, answerBytes } = limits;
  const { endpoint, region, authorities } = place;
  const signed = signS3(request, { ...keys, region }, Date.now());
  const { method } = request;
  const headers = { ...signed.headers, ...(method === "PUT" && { "content-length": sent.length }) };
  const options = { method, path: signed.target, headers, ...(authorities !== null && { ca: authorities }) };
  return new Promise((resolve) => {
    const call = (endpoint.protocol === "https:" ? secure : plain)(endpoint.origin, options);
    const giveUp = (raw: Raw): void => {
      clearTimeout(timer);
      resolve(raw);
      call.destroy();
    };
    const startTimeout = (ms: number): NodeJS.Timeout =>
      setTimeout(() => giveUp(failed(503, `no answer within ${Math.round(silenceMs)} ms`)), ms);
    const onError = (error: NodeJS.ErrnoException): void => giveUp(failed(503, error.code ?? error.message));
    let timer = startTimeout(silenceMs + sent.length / SENT_BYTES_PER_MS);
    call.on("error", onError).on("response", (response) => {
      const status = response.statusCode ?? 0;
      const chunks: Uint8Array[] = [];
      let length = 0;
      response.on("error", onError);
      // Redirects aren't followed: the signature is valid only for this server.
      if (status >= 300 && status < 400)
        return giveUp(failed(status, "the server redirects to another one: is AWS_REGION the region of the bucket?"));
      response.on("data", (chunk: Uint8Array) => {
        clearTimeout(timer);
        timer = startTimeout(silenceMs);
        length += chunk.length;
        if (length > answerBytes) giveUp(failed(413, `a response of more than ${answerBytes} bytes`));
        else chunks.push(chunk);
      });
      response.on("end", () => {
        clearTimeout(timer);
        resolve({ status, body: concatBytes(chunks) });
        // A server may refuse before it has read the body, and never read the rest.
        if (!call.writableFinished) call.destroy();
      });
    });
    call.end(sent);
  });
}

// Parsing of S3's XML responses.

interface ListPage {
  readonly files: readonly TargetFile[];
  readonly next: string | null;
}

/** Parses a page of ListObjectsV2, or returns what is wrong with it. An incomplete listing must never pass as complete: the files of
 *  the backups that are missing from it would be deleted. */
function readList(xml: string, prefix: string): ListPage | string {
  if (!/<ListBucketResult[\s>]/.test(xml) || !xml.trimEnd().endsWith("</ListBucketResult>"))
    return "the response is not a complete ListBucketResult";
  const files = [...xml.matchAll(/<Contents>(.*?)<\/Contents>/gs)].map(([, entry = ""]) => ({
    name: elementIn(entry, "Key") ?? "",
    sizeBytes: Number.parseInt(elementIn(entry, "Size") ?? "", 10),
    changedMs: Date.parse(elementIn(entry, "LastModified") ?? ""),
  }));
  const isUnread = files.length !== (xml.match(/<Contents[\s>]/g)?.length ?? 0);
  if (isUnread || files.some(({ name, sizeBytes, changedMs }) => name === "" || Number.isNaN(sizeBytes + changedMs)))
    return "an entry of the listing is missing its Key, Size or LastModified";
  if (files.some(({ name }) => !name.startsWith(prefix))) return "the listing has keys outside the prefix";
  const isTruncated = elementIn(xml, "IsTruncated")?.trim().toLowerCase();
  if (isTruncated === "false") return { files, next: null };
  const next = elementIn(xml, "NextContinuationToken");
  if (next) return { files, next };
  return isTruncated === undefined
    ? "the listing doesn't say whether it is complete (IsTruncated)"
    : "the listing is truncated and has no NextContinuationToken: the server must offer ListObjectsV2";
}

/** Returns the text of the first element of this name; null if there is none. */
function elementIn(xml: string, name: string): string | null {
  const [, text] = new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml) ?? [];
  if (text === undefined) return null;
  return text.replace(/&(?:#x([0-9a-f]+)|#(\d+)|(\w+));/gi, (all, hex?: string, decimal?: string, word?: string) => {
    if (hex) return String.fromCodePoint(Number.parseInt(hex, 16));
    return decimal ? String.fromCodePoint(Number(decimal)) : (ENTITIES[word ?? ""] ?? all);
  });
}
