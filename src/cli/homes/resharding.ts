import { setTimeout as sleep } from "node:timers/promises";
import type { ResponseOf } from "../../api/http/response-types.ts";
import type { Context } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { formatCount } from "../output/format.ts";

// How `starling home` shows a resharding, and waits for its end.

type HomeView = ResponseOf<"GET /cluster/homes/{id}">;

const POLL_MS = 500;

/** Null unless the home is being resharded. */
export function reshardingText({ home, shards, resharding }: HomeView): string | null {
  if (!resharding) return null;
  const { fromShards, progress, waitsFor } = resharding;
  const moved = progress.total > 0 ? `: ${formatCount(progress.done)} of ${formatCount(progress.total)} buckets` : "";
  return `home ${home} goes from ${fromShards} to ${shards} shards${moved}${waitsFor === null ? "" : `; waits: ${waitsFor}`}`;
}

/** Resolves with the home once its old shards are retired. Throws if somebody turns the resharding back. */
export async function untilResharded({ out, client }: Context, begun: HomeView): Promise<HomeView> {
  const back = `starling home set ${begun.home} --shards ${begun.resharding?.fromShards}`;
  out.note(`the resharding goes on if this command ends; \`${back}\` turns it back`);
  for (let view = begun, told = ""; ; ) {
    const text = reshardingText(view);
    if (text === null) return view;
    const what = text.replaceAll(/\d+ ms/g, "");
    if (what !== told) out.note(text);
    told = what;
    await sleep(POLL_MS);
    const now = await client.get(`/cluster/homes/${begun.home}` as const);
    // Behind a load balancer, a node may answer that hasn't heard of the resharding yet.
    if (now.version >= begun.version) view = now;
    mustHaveShards(view, begun.shards);
  }
}

/** Even the answer to a change can show a later one, because the node waits for all members before it answers. */
export function mustHaveShards({ home, shards }: HomeView, asked: number | undefined): void {
  if (shards !== asked) throw new CliError(EXIT.failed, `home ${home} was set to ${shards} shards meanwhile`);
}

/** True for a shard that a resharding has made, while no bucket has moved there. */
export function isNewShard({ shards, holders, resharding }: HomeView, name: string): boolean {
  if (resharding?.progress.done !== 0) return false;
  const generationOf = (shard: string): number => Number(/_(\d+)\./.exec(shard)?.[1] ?? 0);
  const [own, all] = [generationOf(name), holders.map(({ shard }) => generationOf(shard))];
  return own === Math.max(...all) && all.filter((one) => one === own).length === shards;
}
