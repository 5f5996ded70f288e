import { type Attempts, attemptsOf, noteAttempt, withRetryAge } from "./attempts.ts";
import { isSlug, NotYetDurableError, OutcomeUnknownError, StarlingError, StrangerError } from "./errors.ts";
import { type Call, repeat, WritesInDoubt } from "./in-doubt.ts";
import { checkObject, checkReadOptions, checkTypos } from "./options.ts";
import { fetchStream } from "./page-streams.ts";
import { type Place, Routes } from "./routes.ts";
import { SessionNeeds } from "./session-needs.ts";
import { throwIfAborted, timeoutSignal } from "./signals.ts";
import { StreamedSessions } from "./streamed-sessions.ts";
import { areOfOnePerson, haveSameRights } from "./token.ts";
import { WriteOrder, type Written } from "./write-order.ts";

// The client's HTTP layer: failover between nodes, retries with idempotency keys, access tokens, and session tokens.

export interface Options {
  /** Addresses of nodes, the nearest region first. If a node can't be reached, the client tries the next. A request about
   *  a key in a home goes straight to a holder in the nearest region, if one is listed here. */
  readonly nodes: readonly string[];
  /** How long the client waits for a node's response. The default is 5 s. */
  readonly timeoutMs?: number;
  /** If no node has everything that this session wrote and saw, for example because a region was lost, reads return what a node has,
   *  and removals and conditions are evaluated against that data. */
  readonly evenIfOlder?: boolean;
  /** The `session` of another client, to continue its session. */
  readonly session?: string | undefined;
  /** The access token or JWT, if the nodes require one. A function is called for each request, and once more, with `true`, after
   *  a node has refused its token. */
  readonly token?: string | ((wasRefused: boolean) => string | undefined | Promise<string | undefined>);
  readonly headers?: Readonly<Record<string, string>>;
  readonly fetch?: typeof fetch;
}

export interface Ask {
  readonly method: string;
  readonly path: string;
  readonly body?: string;
  readonly headers?: Readonly<Record<string, string | undefined>>;
  readonly signal?: AbortSignal | undefined;
  /** True for a POST that only reads. */
  readonly isQuery?: boolean;
  /** True if the response is a stream that stays open. All such streams of a web page share one connection. */
  readonly isStream?: boolean;
  /** Called if the token function returns a token with other rights than this request had, until `signal` ends the request. */
  readonly onOtherRights?: () => void;
  /** How long the client waits for a node, for this request only. */
  readonly timeoutMs?: number;
}

export interface Placed extends Omit<Ask, "body"> {
  readonly body?: string | ArrayBuffer;
  /** The record whose holder should get the request. */
  readonly place?: Place | undefined;
  readonly first?: FirstToken | undefined;
  /** What a write changes. */
  readonly items?: readonly Written[];
}

/** Stores the token of a call's first request. The call's later requests must come from the same user. Under another user, a write would
 *  have the wrong author, and its `Idempotency-Key` would count as new. */
export interface FirstToken {
  token?: string | undefined;
}

/** A write with an `Idempotency-Key`. */
interface KeyedWrite extends Placed {
  /** When it was first sent, by the wall clock: no other clock counts the time in which a machine sleeps. */
  readonly firstMs?: number | undefined;
  readonly attempts?: Attempts | undefined;
  /** The session tokens that streams delivered with the write's records. */
  readonly shown?: readonly string[];
}

/** Whose data a read includes: that of the node that gets the request, or that of several nodes (docs/concepts/consistency.md,
 *  Consistency levels). */
export type ReadLevel =
  | "node"
  | "session"
  | "quorum"
  | "all"
  | "local-quorum"
  | "each-region"
  | number
  | `region:${number}`
  | `regions:${string}`;

export interface ReadOptions {
  /** Replaces the bucket's default level. With `quorum`, the read includes every write that was confirmed with `durable: "quorum"`, or it
   *  rejects with `level-not-met`. At every level, the read also includes what the session has written and read. */
  readonly level?: ReadLevel | undefined;
  /** The same as in `connect`, for this read only. */
  readonly evenIfOlder?: boolean | undefined;
  /** The response includes every write that any node confirmed longer ago than this: `2s`, `500ms`. If no node can prove that, the read
   *  rejects with `staleness-not-met`. */
  readonly maxStaleness?: string | undefined;
}

const TIMEOUT_MS = 5_000;
// For this long, a node that didn't respond is tried last.
const UNREACHABLE_MS = 5_000;
// The longest total time that a request waits when nodes ask for a later retry.
const LIMITED_MS = 30_000;
// How long a node waits for missing data of the session, if older data is acceptable too.
const OLDER_AFTER_MS = 200;
// For this long, a node that doesn't serve a bucket is tried last for that bucket.
const ELSEWHERE_MS = 60_000;
// If no node reaches a holder of a shard, all nodes are retried this many times, a second apart.
const HOLDER_ROUNDS = 3;
// The number of session tokens that a node accepts in one header.
const TOKENS_MAX = 16;
// Nodes remember an `Idempotency-Key` for 24 hours. The last hour is a margin for transit time and clock skew.
export const REPEAT_MS = 23 * 3_600_000;
// A stream calls the token function this often, in case no request calls it.
export const TOKEN_EVERY_MS = 15_000;
const KEY_HEADER = "idempotency-key";
// Writes that accept an `Idempotency-Key`: to one key (in the path or in `key64`), or to several keys.
const KEYED_ROUTES =
  /^(?:(?:PUT|PATCH|DELETE) \/v1\/(?:kv|documents)\/[^/?]+(?:\/|.*[?&]key64=)|POST \/v1\/(?:ops|holds|batch|import)\b)/;

const TOO_OLD =
  "it was first sent more than 23 hours ago and might count twice, so it is not sent again: read the record to find out";
const REPLAYED = "idempotent-replayed";

// After these errors, the write may be stored.
const UNSURE = ["internal", "outcome-unknown", "storage-failed", "import-stopped"];

type Signed = KeyedWrite & { readonly token: string | undefined };

interface Sending {
  /** False if a request that may have arrived must not be sent again. */
  readonly isRepeatable?: boolean;
  /** Nodes that may have accepted the request. */
  readonly maybeAt?: Set<string>;
  /** True if the whole response must arrive. Otherwise the caller reads the response as a stream. */
  readonly isWhole?: boolean;
}

/** Sends requests to a reachable node. It also passes the session's tokens from each response to the next request. */
export class Transport {
  readonly options: Options;
  readonly routes: Routes;
  readonly streamed = new StreamedSessions();
  readonly needs = new SessionNeeds();
  readonly #avoidUntilMs: Map<string, number>;
  // One token for each request that no later response covers, because concurrent requests don't include each other.
  #session: readonly string[];
  readonly #order = new WriteOrder();
  readonly #inDoubt = new WritesInDoubt();
  /** Each stream compares the newest token with its own. */
  readonly #streams = new Set<(token: string | undefined) => void>();

  constructor(options: Options, avoidUntilMs = new Map<string, number>(), routes = new Routes(options.nodes)) {
    this.options = options;
    this.routes = routes;
    this.#avoidUntilMs = avoidUntilMs;
    this.#session = options.session ? options.session.split(", ") : [];
  }

  get session(): string | undefined {
    return this.#session.join(", ") || undefined;
  }

  /** Returns a transport with a separate session, and the same nodes. */
  fork(session: string | undefined): Transport {
    return new Transport({ ...this.options, session }, this.#avoidUntilMs, this.routes);
  }

  /** Reads everything that this session has seen; with `evenIfOlder`, as much of it as a node has.
   *  @param given its path must end so that a query parameter can follow
   *  @param isWhole false if the caller reads the response as a stream */
  async read(given: Placed, options: ReadOptions = {}, isWhole = true): Promise<Response> {
    const { level: named, ...others } = checkObject(options);
    checkReadOptions(others);
    checkTypos(options, "level");
    // Each read keeps the session, and a node refuses `r=session` without one.
    const level = named === "session" ? "node" : named;
    const { evenIfOlder = this.options.evenIfOlder, maxStaleness } = options;
    const bound = maxStaleness === undefined ? "" : `&maxStaleness=${encodeURIComponent(maxStaleness)}`;
    const r = level === undefined ? null : encodeURIComponent(level);
    const request = { ...given, path: `${given.path}${bound}${r === null ? "" : `&r=${r}`}` };
    if (this.#session.length === 0) return this.#send(request, { isWhole });
    const levels = r === null || r === "node" ? "session" : `session,${r}`;
    const path = `${given.path}${bound}&r=${levels}${evenIfOlder ? `&timeoutMs=${OLDER_AFTER_MS}` : ""}`;
    // Without this preference, the session would replace a stronger level that the bucket has.
    const headers = { ...given.headers, ...(r === null && { prefer: "default-level" }) };
    try {
      return await this.#send({ ...given, path, headers }, { isWhole });
    } catch (error) {
      // The short wait may have been too short for the bound or the level, too.
      if (!evenIfOlder || !/^(?:session|staleness|level)-not-met$/.test((error as StarlingError).slug)) throw error;
      return this.#send(request, { isWhole });
    }
  }

  /** Sends a write with an `Idempotency-Key`, so that it is applied once, even if it is sent several times and to several nodes. */
  async write(
    request: KeyedWrite,
    maybeAt = new Set<string>(),
    call: Call = this.#inDoubt.begin(request.items),
  ): Promise<Response> {
    const { headers = {} } = request;
    const given = Object.entries(headers).find(([header, name]) => name && header.toLowerCase() === KEY_HEADER)?.[1];
    const name = given ?? newName();
    const { firstMs = Date.now(), first = {}, attempts = given ? attemptsOf(given, request.path) : {} } = request;
    const keyed = {
      ...request,
      firstMs,
      first,
      attempts,
      headers: given ? headers : { ...headers, [KEY_HEADER]: name },
    };
    try {
      const response = await this.#send(keyed, { isRepeatable: true, maybeAt, isWhole: true });
      this.#inDoubt.confirm(call, call.repetitions < 2 && response.headers.has(REPLAYED));
      return response;
    } catch (error) {
      if (error instanceof NotYetDurableError) this.#inDoubt.confirm(call);
      if (error instanceof OutcomeUnknownError) this.#inDoubt.doubt(call);
      if (!isTooOld(keyed) && (error instanceof NotYetDurableError || error instanceof OutcomeUnknownError))
        error.again = () => this.inTurn(request.items ?? [], () => this.#again(keyed, maybeAt, call));
      throw error;
    }
  }

  #again(keyed: KeyedWrite, maybeAt: Set<string>, call: Call): Promise<void> {
    return repeat(call, async () => {
      const { headers } = await this.write(keyed, maybeAt, call);
      // The response to a batch doesn't say whether the batch was applied before.
      return headers.has(REPLAYED) || keyed.path.startsWith("/v1/batch");
    });
  }

  /** Runs a write after the session's earlier writes that it doesn't commute with, as the user who is signed in now. */
  inTurn<T>(items: readonly Written[], write: (first: FirstToken) => Promise<T>, first: FirstToken = {}): Promise<T> {
    return this.#order.run(items, async (earlier) => {
      if (earlier.length > 0) {
        first.token ??= await this.#token({}, false);
        await Promise.all(earlier);
      }
      return write(first);
    });
  }

  /** Sends a request of an upload. It changes no record, so it is repeated as freely as a query, and its outcome is never in doubt. */
  stage(request: Placed): Promise<Response> {
    return this.#send({ ...request, isQuery: true }, { isWhole: true });
  }

  /** Sends any request. If a write's route accepts no `Idempotency-Key`, the write isn't retried once it may have arrived. */
  send(request: Ask): Promise<Response> {
    if (isRead(request)) return this.#send(request);
    const acceptsKey = KEYED_ROUTES.test(`${request.method.toUpperCase()} ${request.path}`);
    return acceptsKey ? this.write(request) : this.#send(request, { isRepeatable: false, isWhole: true });
  }

  async #send(request: KeyedWrite, sending: Sending = {}, round = 0, wasRefused = false): Promise<Response> {
    const token = await this.#token(request, wasRefused);
    const { isRepeatable = true, maybeAt = new Set(), isWhole = false } = sending;
    // If nobody is signed in after a refusal, the node's 401 tells the application more.
    if (request.first && (token || !wasRefused)) {
      request.first.token ??= token;
      if (!areOfOnePerson(request.first.token, token)) throw otherUserError(request);
    }
    // A response replaces the tokens that its request carried. A session read is repeated until one request has carried all that remain.
    const carriesAll = this.#session.length <= TOKENS_MAX || !request.path.includes("r=session");
    let lastError: unknown = new StarlingError("no-nodes", "connect needs the address of at least one node", 0);
    // An error from a node is more informative than another node's silence.
    let nodeError: StarlingError | null = null;
    const bucket = /^\/v1\/\w+\/([^/?]+)/.exec(request.path)?.[1];
    for (const node of this.#inOrder(bucket, request.place)) {
      const sentMs = Date.now();
      try {
        const response = await this.#try(node, { ...request, token }, isWhole);
        if (!(response instanceof StarlingError)) {
          noteAttempt(request.attempts, sentMs);
          this.#watchToken(request, token);
          if (request.place)
            this.routes.answered(request.place, node, response, (at, path) => this.#probe(at, path, token));
          return carriesAll ? response : this.#send(request, sending);
        }
        this.routes.failed(node);
        if (response.status === 421) this.#avoidUntilMs.set(`${node} ${bucket}`, Date.now() + ELSEWHERE_MS);
        if (response.status !== 421 || !nodeError) nodeError = response;
        // A node forwards a write with an idempotency key to the next holder, so a holder that was lost may have applied the write.
        const isUnsure = UNSURE.includes(response.slug) || (isRepeatable && response.slug === "no-holder");
        if (!isRead(request) && isUnsure) maybeAt.add(node);
      } catch (error) {
        // The token function may have a newer token.
        if ((error as StarlingError).status === 401 && typeof this.options.token === "function" && !wasRefused)
          return this.#send(request, { ...sending, maybeAt }, round, true);
        if (error instanceof NotYetDurableError || request.signal?.aborted) noteAttempt(request.attempts, sentMs);
        if (error instanceof StarlingError) throw refusedBy(node, error, maybeAt);
        if (request.signal?.aborted) throw error;
        this.#avoidUntilMs.set(node, Date.now() + UNREACHABLE_MS);
        this.routes.failed(node);
        lastError = error;
        if (!isRead(request) && !neverArrived(error)) maybeAt.add(node);
      }
      if (maybeAt.size === 0) continue;
      noteAttempt(request.attempts, sentMs);
      if (!isRepeatable) break;
    }
    if (nodeError?.slug === "no-holder" && round < HOLDER_ROUNDS && (isRepeatable || maybeAt.size === 0)) {
      await pause(1_000, request.signal);
      return this.#send(request, { ...sending, maybeAt }, round + 1);
    }
    if (maybeAt.size > 0) throw new OutcomeUnknownError(nodeError ?? lastError);
    if (nodeError ?? lastError instanceof StarlingError) throw nodeError ?? lastError;
    // Keep the status if a proxy in front of the nodes demands authentication, because retrying won't help.
    const status = lastError instanceof StrangerError && [401, 403].includes(lastError.status) ? lastError.status : 0;
    throw new StarlingError("no-answer", `no node answers: ${lastError} ${(lastError as Error).cause ?? ""}`, status);
  }

  async #token({ isStream }: Pick<Ask, "isStream">, wasRefused: boolean): Promise<string | undefined> {
    const { token: given } = this.options;
    if (typeof given !== "function") return given;
    try {
      const token = await given(wasRefused);
      // Opening a stream must not end other streams.
      if (!isStream) for (const compare of this.#streams) compare(token);
      return token;
    } catch (cause) {
      // `fetch` throws a TypeError while the network is down, and a stream must survive that.
      if (!isStream || cause instanceof TypeError) throw cause;
      throw Object.assign(new StarlingError("no-token", `the token function failed: ${cause}`, 401), { cause });
    }
  }

  #watchToken({ onOtherRights, signal }: Placed, token: string | undefined): void {
    if (!onOtherRights || signal?.aborted !== false || typeof this.options.token !== "function") return;
    const compare = (newest: string | undefined): void => void (haveSameRights(token, newest) || onOtherRights());
    const timer = setInterval(
      () => this.#token({ isStream: true }, false).then(compare, onOtherRights),
      TOKEN_EVERY_MS,
    );
    this.#streams.add(compare);
    signal.addEventListener("abort", () => {
      clearInterval(timer);
      this.#streams.delete(compare);
    });
  }

  #inOrder(bucket: string | undefined, place: Place | undefined): string[] {
    const nowMs = Date.now();
    const isAvoided = (name: string): number => Number((this.#avoidUntilMs.get(name) ?? 0) > nowMs);
    const rank = (node: string): number => isAvoided(node) + 2 * isAvoided(`${node} ${bucket}`);
    const sorted = (nodes: Iterable<string>): string[] => [...nodes].sort((a, b) => rank(a) - rank(b));
    const nodes = sorted(this.options.nodes);
    return place ? sorted(new Set([...this.routes.holdersOf(place, nodes), ...nodes])) : nodes;
  }

  /** A single attempt at one node, outside the session. */
  #probe(node: string, path: string, token: string | undefined): Promise<Response> {
    const signal = timeoutSignal(this.options.timeoutMs ?? TIMEOUT_MS);
    return this.#fetch(node, { method: "GET", path, token }, [], signal);
  }

  // Sends the request to one node. Returns an error if another node may succeed, and throws an error that every node would give.
  async #try(node: string, request: Signed, isWhole: boolean, waitedMs = 0): Promise<Response | StarlingError> {
    if (isTooOld(request)) throw new OutcomeUnknownError(TOO_OLD);
    const { signal, timeoutMs = this.options.timeoutMs ?? TIMEOUT_MS } = request;
    const sent = [...this.#session, ...(request.shown ?? [])].slice(0, TOKENS_MAX);
    const timeout = new AbortController();
    const timer = setTimeout(
      () => timeout.abort(new Error(`${node} took longer than ${Math.round(timeoutMs)} ms`)),
      timeoutMs,
    );
    signal?.addEventListener("abort", () => timeout.abort(signal.reason));
    const response = await this.#fetch(node, request, sent, timeout.signal).finally(() => clearTimeout(timer));
    const { status, headers } = response;
    const isFromNode = headers.has("starling-node");
    if (isFromNode) this.#updateSession(headers.get("starling-session"), sent);
    // Every node has these routes, so the URL is wrong. This 404 would otherwise look like an absent key.
    if (
      status === 404 &&
      request.path.startsWith("/v1/kv/") &&
      (await problemIn(response.clone())).because === "unknown-route"
    )
      throw new StarlingError("bad-url", `${node} has no /v1/kv: give a node's URL without a path`, status);
    if (isFromNode && (response.ok || (status === 404 && isRead(request) && !request.isQuery)))
      return isWhole ? new Response((await response.text()) || null, response) : response;
    const problem = await problemIn(response);
    const { type = "http", detail = response.statusText } = problem;
    // An earlier request with the same idempotency key may be applied at any moment, so this is not a refusal.
    const isInProgress = type === "in-progress";
    const seconds = headers.get("retry-after") ?? (isInProgress ? 1 : Number.NaN);
    // A bucket that moves is closed at all nodes, and only for seconds.
    const waitMs =
      status === 429 || isInProgress || type === "bucket-closed" || type === "moved"
        ? 1_000 * Number(seconds)
        : Number.NaN;
    if (waitedMs + waitMs <= LIMITED_MS) {
      await pause(waitMs, signal);
      return this.#try(node, request, isWhole, waitedMs + waitMs);
    }
    if (isInProgress) throw new Error(`${node} has taken longer than ${LIMITED_MS} ms`);
    // A node that can't parse a request refuses it with a slug, but without the Starling-Node header.
    const isProblem = /problem\+json/.test(headers.get("content-type") ?? "") && isSlug(type);
    if (!isFromNode && !isProblem) throw new StrangerError(node, status, String(detail));
    // A batch gets this error without `written` if its reads miss their level. It has then written nothing.
    const isLate = type === "level-not-met" && problem.written === true;
    const Kind = isLate ? NotYetDurableError : StarlingError;
    const error = new Kind(String(type), String(detail), status, problem);
    // A node closes an idle connection with a 408, which may cross a request in flight.
    if (!isLate && [408, 421, 500, 503, 504].includes(status)) return error;
    throw error;
  }

  #fetch(node: string, request: Signed, session: readonly string[], signal: AbortSignal): Promise<Response> {
    const { method, path, body, headers, token, isStream } = request;
    const all: Record<string, string | undefined> = {
      ...(token && { authorization: `Bearer ${token}` }),
      ...this.options.headers,
      ...headers,
      ...(session.length > 0 && { "starling-session": session.join(", ") }),
    };
    all.prefer = withRetryAge(all.prefer, request.attempts);
    const headerList = Object.entries(all).filter((header): header is [string, string] => header[1] !== undefined);
    const at = node.replace(/\/$/, "");
    const init = { method, headers: headerList, signal, ...(body !== undefined && { body }) };
    return isStream && !this.options.fetch
      ? fetchStream(at, path, init as typeof init & { body?: string })
      : (this.options.fetch ?? fetch)(at + path, init);
  }

  // A response's tokens replace the tokens that its request carried, but not those that arrived meanwhile.
  #updateSession(token: string | null, sent: readonly string[]): void {
    if (token === null) return;
    // In a cluster with homes, an answer may have a few tokens.
    const tokens = token.split(", ");
    const others = this.#session.filter((held) => !sent.includes(held) && !tokens.includes(held));
    this.#session = [...others, ...tokens];
  }
}

/** True if nodes may have forgotten the idempotency key, so that a retry could be applied as a new write. */
function isTooOld({ firstMs }: KeyedWrite): boolean {
  return firstMs !== undefined && Date.now() - firstMs > REPEAT_MS;
}

function otherUserError({ attempts }: KeyedWrite): StarlingError {
  const why = "this write is of a person who is no longer signed in, so it is not sent";
  return attempts?.firstMs === undefined ? new StarlingError("other-person", why, 401) : new OutcomeUnknownError(why);
}

function isRead({ method, path, isQuery }: Placed): boolean {
  return isQuery || /^(?:get|head|options)$/i.test(method) || path.startsWith("/v1/query");
}

// Decides whether a refusal proves that the write was not applied. A node that applied a request before reports that. But another node may
// refuse what the first has written, for example because this very request sold the last item. And a node checks the caller's token, rights
// and rate before it looks up the idempotency key. It also checks limits, shards, sessions and contexts first, which a move or a restore
// may have changed since.
function refusedBy(node: string, error: StarlingError, maybeAt: Set<string>): StarlingError {
  // A majority has decided against this creation, whichever node had an earlier attempt.
  if (error.slug === "key-taken") return error;
  if ([409, 412, 422, 507].includes(error.status)) maybeAt.delete(node);
  else if (error.status < 400 || error.status >= 500) return error;
  return maybeAt.size > 0 ? new OutcomeUnknownError(error) : error;
}

export async function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  throwIfAborted(signal);
  // Up to 10 % of jitter, so that clients that were refused together don't all retry at once.
  await new Promise<void>((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, ms * (1 + Math.random() / 10));
    signal?.addEventListener("abort", end);
  });
  throwIfAborted(signal);
}

export function newName(): string {
  return Array.from(crypto.getRandomValues(new Uint32Array(4)), (part) => part.toString(36)).join("-");
}

// Node's fetch reports why a connection failed. A browser's fetch doesn't.
function neverArrived(error: unknown): boolean {
  if (error instanceof StrangerError) return error.tookNothing;
  const { cause } = error as { cause?: { code?: string } };
  return /^(?:ECONNREFUSED|ENOTFOUND|EHOSTUNREACH)$/.test(cause?.code ?? "");
}

async function problemIn(response: Response): Promise<Readonly<Record<string, unknown>>> {
  return (await response.json().catch(() => ({}))) as Record<string, unknown>;
}
