import { Moved } from "../../cluster/placement/rpc/shard-rpc.ts";
import { holdersOf, type Shard, shardAt, shardsOf } from "../../cluster/placement/shard-map.ts";
import type { Home } from "../../core/metadata/homes.ts";
import { present } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Context } from "../context.ts";
import { isServedBy } from "../router/bucket-home.ts";
import type { Router } from "../router/router.ts";
import {
  hasSameRanges,
  homeToken,
  isHomeToken,
  openFeedToken,
  openHomeToken,
  type Scope,
} from "../tokens/feed-token.ts";
import { formsOf, holderHash, type ReportedPosition, type ResumePoint, readPlaces } from "../tokens/shard-positions.ts";
import { feedPageBytes } from "./feed.ts";
import { ANEW, LINES, type Texts } from "./feed-forms.ts";
import { MergedFeed } from "./merged-feed.ts";
import type { Readers, Subscription } from "./readers.ts";
import { SHARD_BYTES, type ShardFeed, ShardFeeds } from "./shard-feeds.ts";

/** Limit for the shard feeds of all readers at this node. Each may use a channel, and a link must have channels left for other calls. */
export const FOLLOWED_MAX = 8_000;
/** The shards of one reader share a page as their read-ahead, but each gets this much. Higher: faster over long distances. Lower: less
 *  memory for slow readers. */
const AHEAD_BYTES_MIN = 2 ** 14;

/** Opens the change feeds of buckets in homes. */
export class HomeFeeds {
  readonly #router: Router;
  readonly #feeds: ShardFeeds;
  readonly #readers: Readers;
  #followed = 0;

  constructor(router: Router, readers: Readers) {
    this.#router = router;
    this.#readers = readers;
    this.#feeds = new ShardFeeds(router);
  }

  async open(context: Context, subscription: Subscription, home: Readonly<Home>): Promise<Texts> {
    const local = this.#router.everywhere;
    const { scope, form } = subscription;
    this.#router.mustBeAllowed(home, context);
    const start = this.#startOf(subscription, home);
    const release = this.#admit(context, scope.bucket, home);
    const feed = new MergedFeed({
      env: local.env,
      page: local.streamMemory.page(),
      scope,
      form,
      shards: shardsOf(home),
      open: (shard, resumed) => this.#openShard(subscription, home, shard, resumed),
      tokenOf: (places) => this.#tokenOf(scope, home, places),
      onEnd: () => {
        stop();
        release();
        this.#followed -= home.shards;
      },
    });
    const stop = local.plane.onChange(() => {
      const { state } = local.plane;
      if (!state || !isServedBy(local, scope.bucket, shardAt(home, 0))) feed.end();
      else feed.leave((shard, node) => !holdersOf(state, shard)?.holds.includes(node));
    });
    await feed.begin(...start);
    return feed;
  }

  #admit({ caller }: Context, bucket: string, { shards }: Readonly<Home>): () => void {
    if (this.#followed + shards > FOLLOWED_MAX)
      throw new ProblemError(
        "too-many-streams",
        `the change feeds at this node can follow at most ${FOLLOWED_MAX} shards together, and this bucket has ${shards}: retry at another node`,
      );
    const release = this.#readers.take(caller, bucket, shards * SHARD_BYTES);
    this.#followed += shards;
    return release;
  }

  /** A token from the time when the bucket lived elsewhere, or the reader had other rules, leads to a snapshot. */
  #startOf({ scope, since }: Subscription, home: Readonly<Home>): Parameters<MergedFeed["begin"]> {
    const { tokens } = this.#router.everywhere;
    if (since === null || since === "now") return [since ?? "snapshot"];
    if (isHomeToken(since)) {
      const places = readPlaces(openHomeToken(tokens, scope, since), home.first);
      return places && hasSameRanges(tokens, scope, since) ? [places] : [ANEW, places ?? []];
    }
    openFeedToken(tokens, scope, since);
    return [ANEW];
  }

  async #openShard(
    subscription: Subscription,
    home: Readonly<Home>,
    shard: Shard,
    resumed: ResumePoint,
  ): Promise<ShardFeed> {
    const { state } = this.#router.everywhere.plane;
    const { scope, form, session } = subscription;
    if (!state || !isServedBy(this.#router.everywhere, scope.bucket, shard)) throw new Moved();
    const pieceBytes = Math.max(AHEAD_BYTES_MIN, Math.floor(feedPageBytes(this.#router.everywhere) / home.shards));
    const lastHolder = holdersOf(state, shard)?.holds.find((node) => holderHash(node) === resumed.teller);
    const { start, beforeSnapshot } = resumed;
    const ofDevice = scope.marks && beforeSnapshot && { beforeSnapshot };
    return this.#feeds.open(
      shard,
      { scope, isLines: form === LINES, start, ...ofDevice, ...(session && { session }), pieceBytes },
      lastHolder,
    );
  }

  #tokenOf(scope: Scope, { first }: Readonly<Home>, places: readonly ReportedPosition[]): string {
    let token: string | null = null;
    for (const form of formsOf(first, places)) {
      token = homeToken(this.#router.everywhere.tokens, scope, form);
      if (token !== null) break;
    }
    return present(token, "the short places of a home fit into a token");
  }
}
