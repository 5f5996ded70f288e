import { setTimeout as sleep } from "node:timers/promises";
import type { ResponseOf } from "../../api/http/response-types.ts";
import type { Context } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { formatCount } from "../output/format.ts";

// Shows the progress of a resharding for `starling home`, and waits until it finishes.

type HomeView = ResponseOf<"GET /cluster/homes/{id}">;

const POLL_MS = 500;

/** Null unless the home is being resharded. */
export function reshardingText({ home, shards, resharding }: HomeView): string | null {
  if (!resharding) return null;
  const { fromShards, progress, waitsFor } = resharding;
  const moved = progress.total > 0 ? `: ${formatCount(progress.done)} of ${formatCount(progress.total)} buckets` : "";
  return `home ${home} goes from ${fromShards} to ${shards} shards${moved}${waitsFor === null ? "" : `; waits: ${waitsFor}`}`;
}

/** Resolves with the home once its old shards are retired. Throws if somebody reverts the resharding. */
export async function untilResharded({ out, client }: Context, begun: HomeView): Promise<HomeView> {
  const revertCommand = `starling home set ${begun.home} --shards ${begun.resharding?.fromShards}`;
  out.note(`the resharding continues if this command exits; \`${revertCommand}\` reverts it`);
  for (let view = begun, printed = ""; ;) {
    const text = reshardingText(view);
    if (text === null) return view;
    const what = text.replaceAll(/\d+ ms/g, "");
    if (what !== printed) out.note(text);
    printed = what;
    await sleep(POLL_MS);
    const latest = await client.get(`/cluster/homes/${begun.home}` as const);
    // Behind a load balancer, the response may come from a node that hasn't learned of the resharding yet.
    if (latest.version >= begun.version) view = latest;
    mustHaveShards(view, begun.shards);
  }
}

/** Even the response to a change can reflect a later change, because the node waits for all members before it responds. */
export function mustHaveShards({ home, shards }: HomeView, requested: number | undefined): void {
  if (shards !== requested) throw new CliError(EXIT.failed, `home ${home} was set to ${shards} shards meanwhile`);
}

/** True for a shard that a resharding has created, as long as no bucket has moved there. */
export function isNewShard({ shards, holders, resharding }: HomeView, name: string): boolean {
  if (resharding?.progress.done !== 0) return false;
  const generationOf = (shard: string): number => Number(/_(\d+)\./.exec(shard)?.[1] ?? 0);
  const [own, all] = [generationOf(name), holders.map(({ shard }) => generationOf(shard))];
  return own === Math.max(...all) && all.filter((generation) => generation === own).length === shards;
}
