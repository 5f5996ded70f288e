import { homeOf } from "../../core/metadata/homes.ts";
import { InputError } from "../../kernel/assert.ts";
import { SUMMARY_DETAILS } from "../../replica/api.ts";
import { prepareWhileReadable } from "../consistency/readiness.ts";
import { meetForSnapshot } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import { checkBucket } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import { marksOf } from "../records/device-marks.ts";
import type { Router } from "../router/router.ts";
import {
  type FeedCheckpoint,
  feedToken,
  hasSameRanges,
  isHomeToken,
  openCoverage,
  openFeedToken,
  openHomeToken,
  scopeFor,
} from "../tokens/feed-token.ts";
import { toJson } from "../values/json.ts";
import { FEED_BYTES, Feed, type FeedChunk, type FeedOptions, type FeedStart, isEmpty } from "./feed.ts";
import { ANEW, EARLY, type Form, type Texts } from "./feed-forms.ts";
import { encodeText } from "./feed-text.ts";
import { HomeFeeds } from "./home-feeds.ts";
import { Readers, type Subscription } from "./readers.ts";

// Opens change feeds. A resume token for data without a home has one replica's vectors; a token for a home has a position per shard.

export interface WatchRequest {
  readonly bucket: string;
  readonly prefix: string;
  /** A token of an earlier stream, at any node: each change since then is sent at least once. `now` leaves out the existing records. Null
   *  asks for a snapshot. */
  readonly since: string | null;
  /** One of the caller's devices. The stream then also sends that device's marks. */
  readonly device?: string | undefined;
  /** A session whose writes and reads the stream must include from its beginning on. */
  readonly session?: string | undefined;
  /** The output format. Holders format the events themselves, so that the forwarding node need not parse them. */
  readonly form: Form;
}

export class Changes {
  readonly #everywhere: LocalShard;
  readonly #readers: Readers;
  readonly #homes: HomeFeeds;

  constructor(router: Router) {
    this.#everywhere = router.everywhere;
    this.#readers = new Readers(router.everywhere.streamMemory);
    this.#homes = new HomeFeeds(router, this.#readers);
  }

  /** Sends a snapshot of all records that the caller may read, then each record that changes. The reader counts against the node's limit
   *  until the stream has ended. */
  async watch(context: Context, request: WatchRequest): Promise<Texts> {
    const subscription = subscriptionOf(this.#everywhere, context, request);
    const { state } = this.#everywhere.plane;
    const home = state && homeOf(state, request.bucket);
    return home ? this.#homes.open(context, subscription, home) : this.#openHere(context, subscription);
  }

  async #openHere({ caller }: Context, subscription: Subscription): Promise<Texts> {
    const local = this.#everywhere;
    local.replica.owners.mustServe(subscription.scope.bucket);
    const opening = startOf(local, subscription);
    let release: (() => void) | undefined;
    const start = await prepareWhileReadable(local, async () => {
      await meetForSnapshot(local, subscription.session, subscription.scope.bucket);
      release ??= this.#readers.take(caller, subscription.scope.bucket, FEED_BYTES);
      return resolveStart(local, opening);
    }).catch((error: unknown) => {
      release?.();
      throw error;
    });
    const feed = new Feed(local, { ...subscription, ...start });
    feed.onEnd = () => release?.();
    const textOf = makeTexts(local, subscription);
    const next = async (): Promise<Uint8Array[] | null> => {
      const chunk = await feed.next();
      return chunk && textOf(chunk);
    };
    return { next, end: () => feed.end() };
  }
}

function subscriptionOf(local: LocalShard, context: Context, request: WatchRequest): Subscription {
  const { caller } = context;
  const { bucket, prefix, device, form, session } = request;
  caller.mustAnyRecord("read", checkBucket(bucket));
  const scope = scopeFor(caller, bucket, prefix);
  const since = request.since === ANEW ? null : request.since;
  const isPartial = since !== null && (since === "now" || openCoverage(local.tokens, since).prefixChars < 0);
  if (device === undefined) return { scope: { ...scope, isPartial }, form, since, session };
  // Otherwise the device would show an empty local store as up to date.
  if (scope.ranges?.length === 0)
    throw caller.lacks("read", `any key of bucket ${scope.bucket} with this prefix`, scope.bucket);
  if (since === "now")
    throw new InputError("bad-feed", "a device's feed must begin with all records: leave out since=now");
  return {
    scope: { ...scope, marks: marksOf(local, context, device) },
    form,
    since: isPartial ? null : since,
    session,
  };
}

interface Opening extends Pick<FeedOptions, "beforeSnapshot"> {
  readonly start: ReturnType<typeof openFeedToken> | "snapshot" | "now";
}

function startOf({ tokens }: LocalShard, { scope, since }: Subscription): Opening {
  if (since === null || since === "now") return { start: since ?? "snapshot" };
  if (!isHomeToken(since)) {
    const position = openFeedToken(tokens, scope, since);
    return hasSameRanges(tokens, scope, since)
      ? { start: position }
      : { start: "snapshot", beforeSnapshot: position.reached };
  }
  // The bucket has left that home.
  openHomeToken(tokens, scope, since);
  return { start: "snapshot" };
}

/** How long a node waits for entries that a vector summary or a short token covers. Without them the reader gets a
 *  snapshot. */
const ARRIVAL_MS = 1_000;

async function resolveStart({ replica }: LocalShard, { start, beforeSnapshot }: Opening): Promise<FeedStart> {
  if (typeof start === "string") return { from: start, beforeSnapshot };
  const { reached, policies, sums } = start;
  const seen = await (sums ? replica.seenAtSums(sums, ARRIVAL_MS) : replica.summaries.expand(reached.seen, ARRIVAL_MS));
  return seen ? { from: { reached: { ...reached, seen }, policies } } : { from: "snapshot", beforeSnapshot: reached };
}

function makeTexts(
  { tokens, replica }: LocalShard,
  { scope, form, since }: Subscription,
): (chunk: FeedChunk) => Uint8Array[] {
  let isFirst = since === null;
  // Once a token is too long, keep using shorter ones: vectors seldom shrink, and testing whether they fit costs as much as a token.
  let detail = 0;
  const tokenOf = (position: FeedCheckpoint | undefined, json = "{}"): string => {
    if (!position) return "";
    const write = (): string | null =>
      feedToken(tokens, scope, position, replica.summaries.shorten(position.reached.seen, SUMMARY_DETAILS[detail]));
    let token = write();
    for (; token === null && detail + 1 < SUMMARY_DETAILS.length; token = write()) detail += 1;
    // A reader that gets no new token resumes from its last one.
    return token === null ? "" : form.event("token", json, token);
  };
  return (chunk) => {
    if (isEmpty(chunk)) return encodeText(form.heartbeat);
    // A device stores nothing until it gets a token, so it needs no intermediate position. Each of its tokens means that it is up to date.
    if (!chunk.isSnapshot) {
      const early = tokenOf(scope.marks ? undefined : chunk.before, EARLY);
      return [...encodeText(early), ...chunk.text, ...encodeText(tokenOf(chunk.after))];
    }
    const id = isFirst ? null : ANEW;
    isFirst = false;
    return encodeText(form.event("snapshot", toJson({ bucket: scope.bucket, prefix: scope.prefix }), id));
  };
}
