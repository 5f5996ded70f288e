import { Moved } from "../../../../cluster/placement/rpc/shard-rpc.ts";
import { holdersOf, type Shard, shardAt, shardsOf } from "../../../../cluster/placement/shard-map.ts";
import { present } from "../../../../core/kernel/assert.ts";
import { ProblemError } from "../../../../core/kernel/problem-error.ts";
import { type Home, homeOf } from "../../../../core/metadata/homes.ts";
import {
  hasSameRanges,
  homeToken,
  isHomeToken,
  openFeedToken,
  openHomeToken,
  type Scope,
} from "../../../../db/changes/feed-token.ts";
import { formsOf, type Resumed, readPlaces, type Told, tellerMark } from "../../../../db/changes/home-places.ts";
import { isServedBy } from "../../../../db/router/bucket-home.ts";
import { type ChangesAsked, changesAnswer, changesAsked, Readers } from "../../records/changes.ts";
import { ANEW, LINES } from "../../records/feed-forms.ts";
import type { HttpRequest } from "../../request/request.ts";
import type { ShardCalls } from "../shard-calls.ts";
import type { Subject } from "../way.ts";
import { MergedFeed } from "./merged-feed.ts";
import { type ShardFeed, ShardFeeds } from "./shard-feeds.ts";

/** Shards that the readers of one node follow together. Each may take a channel, and a link must have some left for other calls. */
const FOLLOWED_MAX = 8_000;
/** What the shards of one reader may send ahead together, and the least that one shard may. More: faster over long distances; less: less
 *  memory for slow readers. */
const AHEAD_BYTES = { all: 2 ** 20, each: 2 ** 14 };

/** Serves `/v1/changes` for buckets in homes. */
class HomeChanges {
  readonly #calls: ShardCalls;
  readonly #feeds: ShardFeeds;
  readonly #readers = new Readers();
  #followed = 0;

  constructor(calls: ShardCalls) {
    this.#calls = calls;
    this.#feeds = new ShardFeeds(calls);
  }

  async answer(call: HttpRequest, asked: ChangesAsked, home: Readonly<Home>): Promise<Response> {
    const { api } = this.#calls;
    const { scope, form } = asked;
    this.#calls.router.mustBeAllowed(home, call);
    const from = this.#startOf(asked, home);
    const leave = this.#admit(call, scope.bucket, home);
    const feed = new MergedFeed({
      ...{ env: api.env, scope, form, shards: shardsOf(home) },
      open: (shard, resumed) => this.#open(asked, home, shard, resumed),
      tokenOf: (places) => this.#tokenOf(scope, home, places),
      onEnd: () => {
        stop();
        leave();
        this.#followed -= home.shards;
      },
    });
    const stop = api.plane.onChange(() => {
      const { state } = api.plane;
      if (!state || !isServedBy(api, scope.bucket, shardAt(home, 0))) feed.end();
      else feed.leave((shard, node) => !holdersOf(state, shard)?.holds.includes(node));
    });
    await feed.begin(from);
    return changesAnswer(api, call, asked, feed);
  }

  #admit(call: HttpRequest, bucket: string, { shards }: Readonly<Home>): () => void {
    if (this.#followed + shards > FOLLOWED_MAX)
      throw new ProblemError(
        "too-many-streams",
        `the readers of changes at this node follow at most ${FOLLOWED_MAX} shards together, and this bucket has ${shards}: ask another node`,
      );
    const leave = this.#readers.take(call, bucket);
    this.#followed += shards;
    return leave;
  }

  /** A token from the time when the bucket lived elsewhere, or the reader had other rules, leads to a snapshot. */
  #startOf({ scope, since }: ChangesAsked, home: Readonly<Home>): Parameters<MergedFeed["begin"]>[0] {
    const { tokens } = this.#calls.api;
    if (since === null || since === "now") return since ?? "snapshot";
    if (isHomeToken(since)) {
      const places = readPlaces(openHomeToken(tokens, scope, since), home.first);
      return places && hasSameRanges(tokens, scope, since) ? places : ANEW;
    }
    openFeedToken(tokens, scope, since);
    return ANEW;
  }

  async #open(asked: ChangesAsked, home: Readonly<Home>, shard: Shard, resumed: Resumed): Promise<ShardFeed> {
    const { state } = this.#calls.api.plane;
    const { scope, form } = asked;
    if (!state || !isServedBy(this.#calls.api, scope.bucket, shard)) throw new Moved();
    const pieceBytes = Math.max(AHEAD_BYTES.each, AHEAD_BYTES.all / home.shards);
    const teller = holdersOf(state, shard)?.holds.find((node) => tellerMark(node) === resumed.teller);
    return this.#feeds.open(shard, { scope, isLines: form === LINES, start: resumed.start, pieceBytes }, teller);
  }

  #tokenOf(scope: Scope, { first }: Readonly<Home>, places: readonly Told[]): string {
    let token: string | null = null;
    for (const form of formsOf(first, places)) {
      token = homeToken(this.#calls.api.tokens, scope, form);
      if (token !== null) break;
    }
    return present(token, "the short places of a home fit into a token");
  }
}

export const CHANGES: Subject = {
  ways: (calls) => {
    const changes = new HomeChanges(calls);
    return {
      "get /v1/changes": (_, { call }, state) => {
        const asked = changesAsked(calls.api, call);
        const home = homeOf(state, asked.scope.bucket);
        return home && changes.answer(call, asked, home);
      },
    };
  },
};
