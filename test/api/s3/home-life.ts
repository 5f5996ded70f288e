import { holdersOf, type Shard, shardsOfBucket } from "../../../src/cluster/placement/shard-map.ts";
import type { Step } from "../../../src/core/metadata/holder-commands.ts";
import { assert } from "../../../src/kernel/assert.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { heldAt, newestState, nodesIn, proposeAt, sendJson, setHome } from "../../sim/homes.ts";
import { setApart } from "../../sim/moves.ts";
import { untilAtRest } from "../../sim/rest.ts";
import { pick } from "../../sim/workload.ts";
import { withPorts } from "../gateway/ports.ts";
import { Client, content, md5, S3 } from "./client.ts";
import { placesFor, placesWith, SMALL, shardOf, sweepAll } from "./homes-kit.ts";
import { BUCKET, CONTENTS, Life } from "./life.ts";

// The life of life.ts, while the bucket moves between two homes and `everywhere`, a home is resharded, and holders come, go and are given up.

const HOMES = {
  eu: { buckets: ["box"], regions: { eu: 2 }, shards: 2 },
  both: { buckets: ["other"], regions: { eu: 1, us: 1 }, shards: 1 },
};
const KINDS = [
  "put put put put copy parts delete sweep sweep",
  "cut apart heal heal heal crash lose",
  "scarce scarce room move move reshard cancel holders holders holders",
].flatMap((line) => line.split(" "));

/** What happened in a campaign, so that its reader sees that it tried what it claims. */
export const tally = { switches: 0, erasedShards: 0, lostDisks: 0 };

class HomeLife extends Life {
  protected override kinds = KINDS;
  readonly #orders: Promise<unknown>[] = [];
  protected override steps = 24;
  readonly #contents = [...CONTENTS];
  #home = "eu";
  /** The shards that were ordered to give up a holder while another holder had no complete replica. */
  readonly #endangered: Shard[] = [];

  /** Half of the uploads have a key and a chunk of their own, so that no later upload hides a loss. */
  protected override draw(): [string, Buffer<ArrayBuffer>] {
    if (this.rng.below(2) === 0) return super.draw();
    const key = `k${this.#contents.length}`;
    this.#contents.push(content(key));
    return [key, content(key)];
  }

  /** Only this node has room for chunks, so it has the only copy of its uploads. */
  async #makeScarce(at: Client): Promise<void> {
    for (const name of this.c.names) this.c.member(name).node?.disk.fillBlobs(name !== at.node);
    for (let n = 0; n < 2; n++) await super.step("put", at);
    await this.c.kernel.sleep(200);
  }

  protected override async step(kind: string, at: Client): Promise<void> {
    const { c, rng } = this;
    if (kind === "move")
      this.#order(at, "POST", "/v1/buckets/box/move", { to: pick(["eu", "both", "everywhere"], rng) });
    else if (kind === "reshard" && rng.below(2) === 0)
      this.#order(at, "PUT", "/cluster/homes/eu", { shards: pick([1, 1, 2], rng) });
    else if (kind === "cancel") this.#order(at, "POST", "/v1/buckets/box/move/cancel", {});
    else if (kind === "holders") await this.#changeHolders(at);
    else if (kind === "apart") setApart(c, at.node);
    else if (kind === "scarce") await this.#makeScarce(at);
    else if (kind === "room") for (const name of c.names) c.member(name).node?.disk.fillBlobs(false);
    else await super.step(kind, at);
    if (kind === "move" || kind === "holders") await c.kernel.sleep(pick([0, 500, 3_000], rng));
    this.#noteHome();
  }

  #noteHome(): void {
    const { home } = shardOf(this.c, "");
    if (home !== this.#home) tally.switches += 1;
    this.#home = home;
  }

  /** It may be refused, or get no answer. */
  #order({ node }: Client, method: string, path: string, body: unknown): void {
    const sent = sendJson(this.c, node, method, path, body).then((response) => response.text());
    this.#orders.push(sent.catch(() => {}));
  }

  /** The balancer makes missing copies anew. */
  async #changeHolders(at: Client): Promise<void> {
    const { c, rng } = this;
    const state = newestState(c);
    const shard = pick(shardsOfBucket(state, "box"), rng);
    const holds = holdersOf(state, shard)?.holds ?? [];
    if (holds.length < 2) return;
    const [node, free] = [pick(holds, rng), c.names.find((name) => name.startsWith("eu") && !holds.includes(name))];
    if (rng.below(2) === 0) await this.#makeScarce(new Client(c, node));
    const steps: Step[] = [
      free && rng.below(2) === 0
        ? { step: "come", shard: shard.number, node: free, instead: node }
        : { step: pick(["go", "give-up"] as const, rng), shard: shard.number, node },
    ];
    const isIncomplete = (name: string): boolean => name !== node && !heldAt(c, name, shard)?.isComplete;
    if (steps[0]?.step === "give-up" && holds.some(isIncomplete)) this.#endangered.push(shard);
    const wish = { kind: "change-holders", steps, by: "tester", reason: null, ifVersion: null } as const;
    this.#orders.push(proposeAt(c, at.node, wish, 2_000));
  }

  /** Unlike the balancer, this test may give up the last complete holder. The shard is then lost, and waits for an
   *  operator. No upload may be missing afterwards, because the former holder still has its folder. */
  async #acceptLoss(shard: Shard): Promise<void> {
    const { c } = this;
    const holds = (): readonly string[] => holdersOf(newestState(c), shard)?.holds ?? [];
    const lostAt = (): string | undefined => holds().find((node) => heldAt(c, node, shard)?.isLost);
    const isComplete = (): boolean => holds().every((node) => heldAt(c, node, shard)?.isComplete);
    await c.until(() => isComplete() || lostAt() !== undefined, 120_000, `${shard.name} is complete or lost`);
    const node = lostAt();
    if (node === undefined) return;
    const text = await (await c.request(node, { method: "POST", path: "/cluster/repair/accept" })).text();
    assert(String(JSON.parse(text).shards) === shard.name, `the loss of only ${shard.name} is accepted: ${text}`);
  }

  protected override async rest(): Promise<void> {
    const { c } = this;
    c.heal();
    await Promise.all(this.#orders.splice(0));
    for (const shard of this.#endangered.splice(0)) await this.#acceptLoss(shard);
    await super.rest();
    await c.until(() => !newestState(c).sharding?.resharding, 120_000, "the resharding ends");
    const hasCopies = (): boolean =>
      [...newestState(c).homes.values()].every(({ holders }) => holders.every(({ holds }) => holds.length === 2));
    await c.until(hasCopies, 120_000, "each shard has two holders");
    await super.rest();
  }

  protected override async judge(): Promise<void> {
    const { c } = this;
    this.#noteHome();
    await this.#mustHaveNoChunkElsewhere();
    await untilAtRest(c, { timersMs: 500 });
    const listings = await Promise.all(this.clients.map((client) => client.versions(BUCKET)));
    assert(new Set(listings.map((one) => JSON.stringify(one))).size === 1, "the nodes list different versions");
    const shown = new Set<string>();
    // Before any read, which would repair a holder.
    const stored = new Map(this.#contents.map(md5).map((sum) => [sum, placesWith(c, sum)]));
    if (this.attachments) await this.attachments.judge();
    for (const { key, id } of listings[0] ?? []) {
      const { status, bytes, text } = await pick(this.clients, this.rng).ask(`GET ${BUCKET}/${key}?versionId=${id}`);
      assert(status === 200, () => `the chunk of ${key} is lost: ${text}`);
      const lacking = placesFor(c, shardOf(c, key)).filter((place) => !stored.get(md5(bytes))?.includes(place));
      assert(lacking.length === 0, `${lacking} lacks the chunk of ${key}`);
      shown.add(`${key} ${md5(bytes)}`);
    }
    this.mustShowUploads(shown);
  }

  async #mustHaveNoChunkElsewhere(): Promise<void> {
    const { c } = this;
    const elsewhere = async (): Promise<string[]> => {
      await sweepAll(c);
      const right = shardsOfBucket(newestState(c), "box").flatMap((shard) => placesFor(c, shard));
      return placesWith(c).filter((place) => !right.includes(place));
    };
    const nodes = new Set((await elsewhere()).map((place) => place.split(" ")[0] ?? ""));
    if (nodes.size === 0) return;
    // A lease whose release was lost ends with its process. Ten simulated minutes would cost more than the whole seed.
    for (const node of nodes) c.crash(node);
    await this.rest();
    const left = await elsewhere();
    assert(left.length === 0, `chunks stay in ${left}`);
  }
}

/** Like `liveWithObjects`. */
export async function liveInHomes(seed: number, hasFiles = false): Promise<number> {
  let acknowledged = 0;
  const live = async (c: SimCluster): Promise<void> => {
    const failures: string[] = [];
    c.onNodeFailed = (name, reason) => failures.push(`${name} failed: ${reason}`);
    for (const [home, settings] of Object.entries(HOMES)) await setHome(c, home, settings);
    const life = new HomeLife(c, seed, hasFiles);
    acknowledged = await life.live();
    tally.lostDisks += life.lostDisks;
    assert(failures.length === 0, failures.join());
  };
  const onLog = ({ event }: { readonly event: string }): void => {
    if (event === "shard.erased") tally.erasedShards += 1;
  };
  await withPorts(seed, { ...S3, "s3.keep": "0s" }, live, { nodes: nodesIn({ eu: 3, us: 1 }), tuning: SMALL, onLog });
  return acknowledged;
}
