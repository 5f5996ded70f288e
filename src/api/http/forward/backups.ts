import { mapConcurrently } from "../../../cluster/backup/archive/map-concurrently.ts";
import { EVERYWHERE, type Shard, shardNumbered, shardsOf } from "../../../cluster/placement/shard-map.ts";
import { fromUtf8 } from "../../../core/kernel/bytes.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import { flagOf, parseQuery } from "../../listener/request.ts";
import { jsonResponse } from "../handler/api.ts";
import type { Rule, Rules } from "./rule.ts";
import { type AnyResponse, bufferResponse } from "./tunnel.ts";

// Changes from backups go to their shard. Calls about a bucket's key need no rule, except the one that counts the bucket's records.

const offer: Rule = (proxy, asked, state) => {
  const shard = shardNumbered(state, Number(parseQuery(asked.call.search).get("shard") ?? EVERYWHERE.number));
  // An entry that a holder has already changes nothing.
  return shard && shard !== EVERYWHERE ? proxy.ask(shard, asked, { mayRepeat: true }) : null;
};

/** Each shard answers the dry run for itself. */
const destroyKey: Rule = (proxy, asked, state) => {
  const { call, named: bucket } = asked;
  const home = homeOf(state, bucket);
  if (!home || !flagOf(parseQuery(call.search), "dryRun")) return null;
  const ask = async (shard: Shard) =>
    bufferResponse(await proxy.ask(shard, asked, { mayRepeat: true, isAboutShard: true }));
  return mapConcurrently(shardsOf(home), ask).then((answers): AnyResponse => {
    const refused = answers.find(({ status }) => status !== 200);
    if (refused) return refused;
    const textOf = (body: (typeof answers)[number]["body"]): string =>
      body instanceof Uint8Array ? fromUtf8(body) : String(body);
    const counts = answers.map(({ body }) => (JSON.parse(textOf(body)) as { readonly records: number }).records);
    return jsonResponse(proxy.api, call, { bucket, dryRun: true, records: counts.reduce((sum, one) => sum + one, 0) });
  });
};

export const BACKUPS: Rules = { "post /cluster/offer": offer, "delete /v1/buckets/{bucket}/key": destroyKey };
