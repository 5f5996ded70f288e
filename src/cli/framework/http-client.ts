import type { ResponseAt } from "../../api/http/response-types.ts";
import { InputError } from "../../kernel/assert.ts";
import { toBase64Url, utf8 } from "../../kernel/bytes.ts";
import { whyNotNow } from "../node/clock-check.ts";
import { exactText, parseExact } from "./exact-json.ts";
import { CliError, EXIT, ResponseError } from "./exit.ts";
import { STALL_TIMEOUT_MS, Stalled, StallTimeout } from "./stall-timeout.ts";
import { send } from "./tls-trust.ts";

export interface RequestOptions {
  readonly body?: string | Uint8Array | ReadableStream<Uint8Array>;
  readonly headers?: Readonly<Record<string, string>>;
  /** How long to wait for the node without any progress. */
  readonly stallTimeoutMs?: number;
  /** Error statuses (400 and above) that the caller handles itself. */
  readonly allow?: readonly number[];
}

/** An error response (RFC 9457). */
export interface Problem {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly detail?: string;
}

/** A client for a node's HTTP API. Each failure is a CliError with the matching exit code. */
export class NodeClient {
  /** The node's URL, without a slash at the end. */
  readonly url: string;
  readonly #token: string | null;

  readonly #ca: string | undefined;

  /** @param token the access token; null if the node requires none
   *  @param ca the only certificate authority (PEM) to trust for this node; by default, the one from the command line */
  constructor(url: string, token: string | null = null, ca?: string) {
    this.url = checkUrl(url);
    this.#token = token;
    this.#ca = ca;
  }

  /** Returns a client for another node, with the same token. */
  at(url: string): NodeClient {
    return new NodeClient(url, this.#token, this.#ca);
  }

  /** @param path begins with a slash */
  async request(method: string, path: string, options: RequestOptions = {}): Promise<Response> {
    const { body, headers = {}, stallTimeoutMs = STALL_TIMEOUT_MS, allow = [] } = options;
    const stallTimeout = new StallTimeout(stallTimeoutMs);
    const failed = (error: unknown): Error => unreachable(this.url, error);
    const pending = send(
      this.url + path,
      {
        method,
        headers: this.#token === null ? headers : { authorization: `Bearer ${this.#token}`, ...headers },
        signal: stallTimeout.signal,
        body: body instanceof ReadableStream ? stallTimeout.sending(body) : body,
      },
      this.#ca,
    );
    const response = await stallTimeout.during(pending).catch((error: unknown) => {
      throw failed(error);
    });
    stallTimeout.markResponded();
    const guarded = response.body ? new Response(stallTimeout.receiving(response.body, failed), response) : response;
    if (guarded.status >= 400 && !allow.includes(guarded.status)) throw await problemError(guarded, this.url);
    return guarded;
  }

  /** Returns the response's JSON without losing digits of numbers. The result has the type that the route declares. */
  async json<M extends string, P extends string, const D = undefined>(
    method: M,
    path: P,
    data?: D,
    options: RequestOptions = {},
  ): Promise<ResponseAt<M, P, D>> {
    const headers = { accept: "application/json", ...options.headers };
    const response = await this.request(
      method,
      path,
      data === undefined
        ? { ...options, headers }
        : { ...options, body: exactText(data), headers: { "content-type": "application/json", ...headers } },
    );
    return parseExact(await response.text()) as ResponseAt<M, P, D>;
  }

  get<P extends string>(path: P): Promise<ResponseAt<"GET", P>> {
    return this.json("GET", path);
  }

  /** Sends a request whose response has no body. */
  async send(method: string, path: string, headers: Readonly<Record<string, string>> = {}): Promise<void> {
    await (await this.request(method, path, { headers })).arrayBuffer();
  }
}

/** Returns the URL of a node. Also accepts `host:port`, the form in which tables print addresses. */
function checkUrl(text: string): string {
  const full = /^[^/]+:\d+\/*$/.test(text) ? `http://${text}` : text;
  const url = URL.canParse(full) ? new URL(full) : null;
  if (!url || (url.protocol !== "http:" && url.protocol !== "https:"))
    throw new CliError(
      EXIT.usage,
      `${JSON.stringify(text)} is not a node address. An address looks like 127.0.0.1:7001 or http://127.0.0.1:7001`,
    );
  return full.replace(/\/+$/, "");
}

/** Converts the error of a request to a CliError. If the data to send could not be read, that error is passed on unchanged. */
export function unreachable(url: string, error: unknown): Error {
  const original = error instanceof TypeError ? error.cause : error;
  if (original instanceof CliError || original instanceof InputError) return original;
  if (error instanceof Stalled)
    return new CliError(
      EXIT.unreachable,
      `${url} has made no progress for ${error.afterMs / 1000} s: check its log and ${url}/metrics, or try another node (--node)`,
    );
  const cause = error instanceof Error ? (error.cause ?? error) : error;
  const code = typeof cause === "object" && cause !== null && "code" in cause ? String(cause.code) : String(cause);
  const hint =
    code === "ECONNREFUSED"
      ? ": is a node running there? (start one with `starling dev`, or name another with --node)"
      : /CERT|SIGNATURE/.test(code)
        ? `: ${whyNotNow(code, Date.now()) ?? "use --ca to name the authority that signed its certificate"}`
        : "";
  return new CliError(EXIT.unreachable, `cannot reach ${url} (${code})${hint}`);
}

async function problemError(response: Response, url: string): Promise<CliError> {
  const text = await response.text();
  const exitCode =
    response.status === 404
      ? EXIT.notFound
      : response.status < 500 || response.status === 507
        ? EXIT.refused
        : EXIT.unavailable;
  const problem = parseProblem(text);
  const detail = problem ? (problem.detail ?? problem.title) : text.trim().slice(0, 200);
  const hint =
    response.status === 401 ? "; set STARLING_TOKEN to your token, or use --token-file" : upgradeHint(problem, url);
  const message = `${detail || response.statusText}${hint} (${response.status}${problem ? ` ${problem.type}` : ""})`;
  return new ResponseError(exitCode, message, response.status, problem?.type);
}

function parseProblem(text: string): Problem | null {
  try {
    const data: unknown = JSON.parse(text);
    return typeof data === "object" && data !== null && "title" in data ? (data as Problem) : null;
  } catch {
    return null; // not JSON: the caller shows the raw text
  }
}

/** Returns a path that ends in a key, such as `/v1/kv/{bucket}/{key…}`. A URL would change the path of some keys (empty keys, and keys with
 *  `.` or `..` segments): these are sent as `?key64=`. */
export function keyPath<Family extends string>(
  family: Family,
  bucket: string,
  key: string,
  query: Readonly<Record<string, string>> = {},
): `${Family}/${string}/${string}` {
  const segments = key.split("/");
  const plain = key !== "" && !segments.some((segment) => segment === "." || segment === "..");
  const path = `${family}/${encodeURIComponent(bucket)}${plain ? `/${segments.map(encodeURIComponent).join("/")}` : ""}`;
  const params = new URLSearchParams(plain ? query : { key64: toBase64Url(utf8(key)), ...query });
  // With `key64` the path omits its last segment, but still matches the same route.
  return (params.size === 0 ? path : `${path}?${params}`) as `${Family}/${string}/${string}`;
}

interface Refusal {
  readonly type: string;
  readonly detail?: string;
}

/** Returns a hint to append to the error of a node that doesn't know a route, method or parameter; empty for all other errors. Commands
 *  use only the API of their own release, and no release removes any of it, so such a node must run an earlier release. */
function upgradeHint(problem: Refusal | null, url: string): string {
  if (problem === null || !isUnknownCall(problem)) return "";
  return `. The node at ${url} runs an earlier release than this command, and needs the upgrade first: see \`starling upgrade run --help\``;
}

function isUnknownCall({ type, detail = "" }: Refusal): boolean {
  if (type === "not-found") return detail.startsWith("there is no such call");
  // Other responses of this type are about a key or a name that the user typed.
  if (type === "method-not-allowed") return /^this takes [A-Z, ]+$/.test(detail);
  return type === "unknown-parameter";
}
