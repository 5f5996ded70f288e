import { InputError } from "../../../core/kernel/assert.ts";
import { utf8 } from "../../../core/kernel/bytes.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import {
  type FeedPlace,
  feedToken,
  hasSameRanges,
  isHomeToken,
  openFeedToken,
  openHomeToken,
  openSight,
  type Scope,
  scopeFor,
} from "../../../db/changes/feed-token.ts";
import { mustBeReadable } from "../../../db/consistency/readiness.ts";
import { checkBucket } from "../../../db/keys.ts";
import { marksOf } from "../../../db/records/device-marks.ts";
import { toJson } from "../../../db/values/json.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { eventStream } from "../handler/sse.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../request/request.ts";
import { Feed, type FeedOptions, isEmpty, type Piece } from "./feed.ts";
import { ANEW, EVENTS, type Form, LINES } from "./feed-forms.ts";

/** Readers of whole buckets that a node serves at once. More would allow more live screens; each commit may be told to each of them. */
const READERS_MAX = 1_000;
/** Readers who may read only some keys. A commit costs nothing for those who may not read it. */
const READERS_OF_KEYS_MAX = 10_000;
const NDJSON = "application/x-ndjson";
const TAKES_GZIP = /(?:^|,)\s*gzip\s*(?:,|$|;\s*q=(?:1|0\.0*[1-9]))/i;

/** What a reader asks for. */
export interface ChangesAsked {
  readonly scope: Scope;
  readonly form: Form;
  /** A token, or `now`. Null asks for a snapshot. */
  readonly since: string | null;
}

export function changesAsked(api: Api, call: HttpRequest): ChangesAsked {
  const query = parseQuery(call.search);
  checkParameters(query, ["bucket", "prefix", "since", "device"]);
  const named = query.get("bucket");
  if (named === undefined) throw new InputError("bad-bucket", "name a bucket: /v1/changes?bucket=NAME");
  const said = call.headers.get("last-event-id") ?? query.get("since") ?? null;
  const scope = scopeFor(call.caller, checkBucket(named), query.get("prefix") ?? "");
  const form = (call.headers.get("accept") ?? "").includes(NDJSON) ? LINES : EVENTS;
  const since = said === ANEW ? null : said;
  const isPartial = since !== null && (since === "now" || openSight(api.tokens, since).prefixChars < 0);
  const device = query.get("device");
  if (device === undefined) return { scope: { ...scope, isPartial }, form, since };
  // A device would show an empty copy as up to date.
  if (scope.ranges?.length === 0)
    throw call.caller.lacks("read", `any key of bucket ${scope.bucket} with this prefix`, scope.bucket);
  if (since === "now") throw new InputError("bad-feed", "a device is told all records first: leave out since=now");
  return { scope: { ...scope, marks: marksOf(api, call, device) }, form, since: isPartial ? null : since };
}

/** Counts readers. The two kinds are counted apart, so that persons take no room from an application's servers. */
export class Readers {
  readonly #whole = { count: 0, max: READERS_MAX, what: "readers of changes" };
  readonly #ofKeys = { count: 0, max: READERS_OF_KEYS_MAX, what: "readers of changes with rules on keys" };

  /** Counts a reader until the returned function is called. Throws 503 if there is no room. */
  take({ caller }: HttpRequest, bucket: string): () => void {
    const kind = caller.may("read", bucket) ? this.#whole : this.#ofKeys;
    if (kind.count >= kind.max)
      throw new ProblemError("too-many-streams", `this node serves at most ${kind.max} ${kind.what}`);
    kind.count += 1;
    return () => {
      kind.count -= 1;
    };
  }
}

/** `GET /v1/changes?bucket&prefix`: sends all records as they are, then each one that changes. `since` (or `Last-Event-ID`)
 *  continues another stream, at any node: each change since then is sent at least once. `since=now` leaves out the existing
 *  records. */
export function makeChanges(api: Api): (call: HttpRequest) => Promise<Response> {
  const readers = new Readers();
  return async (call) => {
    const asked = changesAsked(api, call);
    api.replica.owners.mustServe(asked.scope.bucket);
    const from = startOf(api, asked);
    await mustBeReadable(api);
    const leave = readers.take(call, asked.scope.bucket);
    const feed = new Feed(api, { ...asked, from });
    feed.onEnd = leave;
    const textOf = makeTexts(api, asked);
    const next = async (): Promise<string | null> => {
      const piece = await feed.next();
      return piece && textOf(piece);
    };
    return changesAnswer(api, call, asked, { next, end: () => feed.end() });
  };
}

function startOf({ tokens }: Api, { scope, since }: ChangesAsked): FeedOptions["from"] {
  if (since === null || since === "now") return since ?? "snapshot";
  if (!isHomeToken(since)) {
    const place = openFeedToken(tokens, scope, since);
    return hasSameRanges(tokens, scope, since) ? place : "snapshot";
  }
  // The bucket has left that home.
  openHomeToken(tokens, scope, since);
  return "snapshot";
}

function makeTexts({ tokens }: Api, { scope, form, since }: ChangesAsked): (piece: Piece) => string {
  let isFirst = since === null;
  const tokenOf = (place: FeedPlace | undefined): string => {
    const token = place ? feedToken(tokens, scope, place) : null;
    // The token is too long if many nodes started often. Such a stream can't go on elsewhere; it begins anew.
    return token === null ? "" : form.event("token", "{}", token);
  };
  return (piece) => {
    if (isEmpty(piece)) return form.heartbeat;
    // A device keeps nothing before its token, so it needs no place in between. Each token that it gets says that it is up to date.
    if (!piece.isSnapshot) return tokenOf(scope.marks ? undefined : piece.before) + piece.text + tokenOf(piece.after);
    const id = isFirst ? null : ANEW;
    isFirst = false;
    return form.event("snapshot", toJson({ bucket: scope.bucket, prefix: scope.prefix }), id);
  };
}

/** The text of a stream, which is made as fast as the reader reads. */
export interface Texts {
  /** Resolves with null at the stream's end. */
  next(): Promise<string | null>;
  end(): void;
}

export function changesAnswer(api: Api, call: HttpRequest, { form, scope }: ChangesAsked, texts: Texts): Response {
  // A device's first copy is large, and often comes over a slow line.
  const mayPack = form === LINES && scope.marks && TAKES_GZIP.test(call.headers.get("accept-encoding") ?? "");
  const gzip = mayPack ? api.env.packing?.gzip() : undefined;
  // Nobody reads the body of such an answer, so nobody would end it.
  if (call.method === "HEAD") texts.end();
  const body = new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        for (;;) {
          const text = await texts.next().catch((error: unknown) => {
            texts.end();
            throw error;
          });
          if (text === null && gzip) controller.enqueue(gzip.end());
          if (text === null) return controller.close();
          if (text !== "") return controller.enqueue(gzip ? gzip.add(utf8(text)) : utf8(text));
        }
      },
      cancel: () => texts.end(),
    },
    { highWaterMark: 0 },
  );
  if (form === EVENTS) return eventStream(api, call, body);
  const headers = { ...baseHeaders(api, call), "content-type": NDJSON, "cache-control": "no-store" };
  // A device refuses a larger value while its author is still there to hear it.
  const limit = scope.marks && { "starling-value-bytes-max": String(api.config.limits.valueBytes) };
  // By this a device finds out later whether its own clock was set.
  const clock = scope.marks && { "starling-clock": String(Math.floor(api.env.clock.wallMs())) };
  return new Response(body, {
    headers: { ...headers, ...limit, ...clock, "x-accel-buffering": "no", ...(gzip && { "content-encoding": "gzip" }) },
  });
}
