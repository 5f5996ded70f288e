import { usePolled, type Watched } from "../node.ts";
import { grouped, sizeText, Table, Terminal, Waiting } from "../parts.tsx";
import type { ResponseOf, Status } from "../response-types.ts";
import { Moves, useMoves } from "./moves.tsx";
import { PausedRebalancing } from "./warnings.tsx";

type HomeView = ResponseOf<"GET /cluster/homes/{id}">;
type ShardView = HomeView["holders"][number];
type LoadView = Pick<ResponseOf<"GET /cluster/load">, "shards" | "hotKeys">;

const HOMES_MS = 2_000;
const LOAD_MS = 5_000;

/** The homes screen: which nodes hold the shards of each home, the moves under way, and the hottest keys. */
export function Homes({ status }: { status: Watched<Status> }) {
  const { data, problem } = usePolled("/cluster/homes", HOMES_MS);
  const load: LoadView = usePolled("/cluster/load", LOAD_MS).data ?? {};
  const { moves, again } = useMoves(!!data?.homes.length);
  if (!data) return <Waiting problem={problem} />;
  const { homes } = data;
  const pause = status.data?.checks.find(({ name, warning }) => name === "rebalance" && warning);
  // While replicas are missing, the advice also mentions the pause. Show it only once.
  const advice = data.advice.filter((line) => line !== pause?.detail);
  return (
    <>
      <h1>
        {homes.length === 0 ? "Every node holds all data" : homes.length === 1 ? "1 home" : `${homes.length} homes`}
      </h1>
      {homes.length === 0 && (
        <p>
          A home keeps buckets in some regions, or spreads them over several nodes:{" "}
          <code>starling home set eu --regions eu=3 --buckets eu-</code>
        </p>
      )}
      {(pause || advice.length > 0) && (
        <ul class="needs">
          {pause && <PausedRebalancing again={status.refresh} />}
          {advice.map((line) => (
            <li key={line} class="unsure">
              {line}
            </li>
          ))}
        </ul>
      )}
      <Moves moves={moves.filter(({ phase }) => phase !== null)} again={again} />
      {homes.map((home) => (
        <Home key={home.home} home={home} nodes={status.data?.nodes ?? []} load={load} />
      ))}
      {!!load.hotKeys?.length && <HotKeys keys={load.hotKeys} />}
      <Terminal path="/cluster/homes" command="home ls" />
    </>
  );
}

function Home({ home, nodes, load }: { home: HomeView; nodes: Status["nodes"]; load: LoadView }) {
  const { regions = {}, buckets: prefixes = [] } = home;
  const inside = nodes.filter(({ region }) => region !== null && Object.hasOwn(regions, region)).map(({ id }) => id);
  const columns = [...new Set([...inside, ...home.holders.flatMap(({ holds }) => holds)])];
  const buckets = [...prefixes.map((prefix) => `${prefix}*`), ...home.moved].join(", ") || "none";
  const copies = Object.entries(regions).map(([region, count]) => `${count} in ${region}`);
  const figures = ["records", "size", "requests/s"];
  return (
    <>
      <h2>{home.home}</h2>
      <p>
        Buckets: {buckets}. Copies: {copies.join(", ")}. {grouped(home.records)} records, {sizeText(home.bytes)} in one
        copy. Nodes of other regions {home.outside === "refuse" ? "refuse requests" : "forward requests"}.
      </p>
      {home.resharding && (
        <p>
          Resharding from {home.resharding.fromShards} to {home.shards} shards: {home.resharding.progress.done} of{" "}
          {home.resharding.progress.total} buckets.{" "}
          {home.resharding.waitsFor && `It waits: ${home.resharding.waitsFor}.`}
        </p>
      )}
      <Table heads={["shard", ...columns, ...figures]} numbers={figures} label={`Shards of ${home.home}`}>
        {home.holders.map((shard) => {
          const busy = load.shards?.find((shardLoad) => shardLoad.shard === shard.shard);
          return (
            <tr key={shard.shard}>
              <th scope="row" class={shard.ready.length < shard.wanted ? "bad" : undefined}>
                {shard.shard}
              </th>
              {columns.map((node) => (
                <Holder key={node} shard={shard} node={node} />
              ))}
              <td class="number">{grouped(shard.records)}</td>
              <td class="number">{sizeText(shard.bytes)}</td>
              <td class="number">
                {busy ? grouped(Math.round((busy.readsPerSecond ?? 0) + (busy.writesPerSecond ?? 0))) : "–"}
              </td>
            </tr>
          );
        })}
      </Table>
    </>
  );
}

function Holder({ shard: { holds, ready, change }, node }: { shard: ShardView; node: string }) {
  if (change?.node === node)
    return (
      <td class="unsure" title={change.waits ?? undefined}>
        {change.kind}
      </td>
    );
  if (!holds.includes(node)) return <td />;
  return ready.includes(node) ? <td class="good">holds</td> : <td class="bad">not ready</td>;
}

function HotKeys({ keys }: { keys: NonNullable<LoadView["hotKeys"]> }) {
  return (
    <>
      <h2>Hottest keys</h2>
      <Table heads={["key", "shard", "requests/s"]} numbers={["requests/s"]} label="Hottest keys">
        {keys.map(({ path, shard, requestsPerSecond }) => (
          <tr key={path}>
            <th scope="row">{path}</th>
            <td>{shard}</td>
            <td class="number">{grouped(Math.round(requestsPerSecond ?? 0))}</td>
          </tr>
        ))}
      </Table>
    </>
  );
}
