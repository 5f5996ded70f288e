import { assert } from "../../../src/kernel/assert.ts";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { ignoreTransient } from "../../../src/replica/api.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { untilAtRest } from "../../sim/rest.ts";
import { pick } from "../../sim/workload.ts";
import { type Reply, withPorts } from "../gateway/ports.ts";
import { Attachments } from "./attachments.ts";
import { Client, content, md5, S3, settled } from "./client.ts";

// Whole nodes take uploads, copies and deletes, and sweep at any moment with no time of grace, through cuts, crashes, full disks and lost
// disks. Few keys and few contents make the same chunk garbage at one node while another node needs it.

export const BUCKET = "/box";
const KEYS = ["a", "b", "c"];
export const CONTENTS = ["x", "y"].map((name) => content(name));
const STEPS = 40;
const LAYOUTS = [
  ["eu", "us", "ap"],
  ["eu", "eu", "us"],
];
const KINDS =
  "put put put copy copy copy parts delete delete delete sweep sweep sweep sweep cut cut heal full crash lose".split(
    " ",
  );

/** A request as its client saw it. Steps are counted when requests begin and end. */
interface Change {
  readonly key: string;
  /** The MD5 of what an upload wrote. */
  readonly sum: string | null;
  readonly began: number;
  ended: number;
  isAcknowledged: boolean;
}

export class Life {
  protected steps = STEPS;
  protected kinds: readonly string[] = KINDS;
  protected readonly c: SimCluster;
  protected readonly rng: Rng;
  protected readonly clients: readonly Client[];
  /** Null in a life without files of records. */
  protected readonly attachments: Attachments | null;
  readonly #changes: Change[] = [];
  readonly #open: Promise<unknown>[] = [];
  #steps = 0;
  lostDisks = 0;

  constructor(cluster: SimCluster, seed: number, hasFiles: boolean) {
    this.c = cluster;
    this.attachments = hasFiles ? new Attachments(cluster, seed, CONTENTS) : null;
    this.rng = seededRng(seed);
    this.clients = cluster.names.map((name) => new Client(cluster, name));
  }

  async live(): Promise<number> {
    const first = this.clients[0] as Client;
    assert((await first.tries(`PUT ${BUCKET}`)) === "200", "the bucket is made");
    if (this.rng.below(4) === 0) await first.setVersioning(BUCKET, "Enabled");
    for (let step = 0; step < this.steps; step++) {
      await this.step(pick(this.kinds, this.rng), pick(this.clients, this.rng));
      if (this.attachments) this.#open.push(this.attachments.step());
      await this.c.kernel.sleep(pick([0, 1, 5, 20, 150], this.rng));
    }
    await this.rest();
    await this.judge();
    return this.#changes.filter(({ isAcknowledged }) => isAcknowledged).length;
  }

  /** A key and what to write there. */
  protected draw(): [string, Buffer<ArrayBuffer>] {
    return [pick(KEYS, this.rng), pick(CONTENTS, this.rng)];
  }

  protected async step(kind: string, at: Client): Promise<void> {
    const [c, rng] = [this.c, this.rng];
    const [key, bytes] = this.draw();
    const path = `${BUCKET}/${key}`;
    const { node, running } = c.member(at.node);
    if (kind === "put") this.#send(key, md5(bytes), at.ask(`PUT ${path}`, bytes));
    else if (kind === "parts") this.#send(key, md5(bytes), this.#inParts(at, path, bytes));
    else if (kind === "delete")
      for (const one of rng.below(2) ? [key] : KEYS) this.#send(one, null, at.ask(`DELETE ${BUCKET}/${one}`));
    else if (kind === "copy")
      this.#send(key, null, at.ask(`PUT ${path}`, "", { "x-amz-copy-source": `${BUCKET}/${pick(KEYS, rng)}` }));
    else if (kind === "sweep")
      for (const name of c.names)
        for (const chunks of c.member(name).running?.placement.chunks.all ?? [])
          void chunks.sweep().catch(ignoreTransient);
    else if (kind === "cut") c.cutRegion(c.config(at.node).node.region);
    else if (kind === "heal") c.heal();
    else if (kind === "full" && node) node.disk.fillBlobs(!node.disk.blobs.isFull);
    else if (kind === "crash" && running && rng.below(3) === 0) {
      c.crash(at.node, "machine");
      c.start(at.node);
    } else if (kind === "lose" && node && rng.below(4) === 0) {
      // No rule can save a chunk whose only copy is lost.
      await this.rest();
      c.crash(at.node);
      this.lostDisks += 1;
      node.disk.blobFolders.clear();
      node.disk.empty("/data/shards");
      c.start(at.node);
    }
  }

  /** Each request goes to any node. */
  async #inParts(at: Client, path: string, bytes: Buffer<ArrayBuffer>): Promise<Reply> {
    const [second, third] = [pick(this.clients, this.rng), pick(this.clients, this.rng)];
    const upload = await at.begin(path);
    await second.ask(`PUT ${path}?uploadId=${upload}&partNumber=1`, bytes);
    return third.complete(path, upload, [bytes]);
  }

  #send(key: string, sum: string | null, request: Promise<Reply>): void {
    const change: Change = { key, sum, began: this.#steps++, ended: Number.POSITIVE_INFINITY, isAcknowledged: false };
    this.#changes.push(change);
    const answered = ({ status, text }: Reply): void => {
      assert(status !== 500, () => `a request failed inside a node: ${text}`);
      change.isAcknowledged = status < 300 && !text.includes("<Error>");
      if (change.isAcknowledged) change.ended = this.#steps++;
    };
    this.#open.push(request.then(answered, () => {}));
  }

  protected async rest(): Promise<void> {
    const c = this.c;
    c.heal();
    for (const name of c.names) c.member(name).node?.disk.fillBlobs(false);
    await Promise.all(this.#open.splice(0));
    await c.startAll();
    await settled(c);
    await untilAtRest(c);
  }

  /** @param shown `KEY MD5` of each version */
  protected mustShowUploads(shown: ReadonlySet<string>): void {
    // The naive twin: only a request that had not ended before an upload began may replace that upload.
    for (const one of this.#changes) {
      const mayBeReplaced = this.#changes.some(
        (other) => other !== one && other.key === one.key && other.ended > one.began,
      );
      if (one.isAcknowledged && one.sum && !mayBeReplaced)
        assert(shown.has(`${one.key} ${one.sum}`), `an upload of ${one.key} is lost`);
    }
  }

  protected async judge(): Promise<void> {
    const listings = new Set<string>();
    const attached = this.attachments ? await this.attachments.judge() : [];
    for (const client of this.clients) {
      // A node that has restarted refuses to sweep until it knows that it has caught up.
      const { readiness } = this.c.replica(client.node);
      await this.c.until(() => readiness.check(true).ready, 60_000, `${client.node} is ready`);
      await client.chunks.sweep();
      const versions = await client.versions(BUCKET);
      listings.add(JSON.stringify(versions));
      const files = new Set([...client.files.values()].map(md5));
      const shown = new Set<string>();
      for (const { key, id } of versions) {
        const { status, bytes } = await client.ask(`GET ${BUCKET}/${key}?versionId=${id}`);
        assert(status === 200 && files.has(md5(bytes)), `${client.node} lacks the chunk of ${key}`);
        shown.add(`${key} ${md5(bytes)}`);
      }
      this.mustShowUploads(shown);
      const hasParts =
        (
          await this.c
            .replica(client.node)
            .scan({ bucket: "box", prefix: "\u{10FFFF}s3/parts", limit: 1, maxBytes: 1e6 })
        ).rows.length > 0;
      const needed = new Set([...attached, ...[...shown].map((one) => one.split(" ")[1])]);
      assert(hasParts || files.size === needed.size, `${client.node} keeps a chunk that nothing names`);
    }
    assert(listings.size === 1, "the nodes list different versions");
  }
}

/** Rejects if a promise is broken. Resolves with the number of acknowledged changes. */
export async function liveWithObjects(seed: number, hasFiles = false): Promise<number> {
  const nodes = (LAYOUTS[seed % LAYOUTS.length] as string[]).map((region, at) => ({ name: `${region}${at}`, region }));
  const tuning = () => ({ layout: { partitionBits: 1, leafBits: 2 } });
  let acknowledged = 0;
  const live = async (c: SimCluster): Promise<void> => {
    acknowledged = await new Life(c, seed, hasFiles).live();
  };
  await withPorts(seed, { ...S3, "s3.keep": "0s" }, live, { nodes, tuning });
  return acknowledged;
}
