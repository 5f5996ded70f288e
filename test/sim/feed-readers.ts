import { plain } from "../../src/client/typed-values.ts";
import { HEARTBEAT_MS } from "../../src/db/event-queue.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import type { Asker } from "./asker.ts";
import type { Violations } from "./checkers/history.ts";
import { ToldEnds } from "./checkers/told-ends.ts";
import { type Customer, PROMISED } from "./customer.ts";
import type { ClientResponse } from "./http.ts";
import { News } from "./news.ts";
import { pick } from "./workload.ts";

const FOLLOW_MS = 3_000;
const AWAY_MS = 3_000;
/** By then a stream has told what there is, and says nothing more. */
const LAST_MS = 2_000;
/** An idle feed looks for lost writes at each heartbeat. By the second one, each owner has reported what it has. */
const LOSS_NOTICED_MS = 2 * HEARTBEAT_MS + LAST_MS;

interface Difference {
  readonly key: string;
  readonly told: string | undefined;
  readonly is: string | undefined;
}

interface Line {
  readonly kind: "snapshot" | "record" | "deleted" | "token";
  readonly token?: string;
  readonly data?: { readonly key: string; readonly type?: string; readonly value?: unknown; readonly expires?: string };
}

/** Keep a copy of all that customers write by `/v1/changes`, and go on with their last token at any node. */
export class FeedReaders implements Customer {
  readonly #asker: Asker;
  readonly #readers: readonly FeedReader[];

  constructor(asker: Asker, readers: number, hasSoundClocks: boolean) {
    this.#asker = asker;
    this.#readers = Array.from({ length: readers }, () => new FeedReader(asker, hasSoundClocks));
  }

  async work(untilMs: number): Promise<void> {
    const readers = this.#readers.map((reader) => reader.work(untilMs));
    await Promise.all([this.#changePolicy(untilMs), new News(this.#asker).work(untilMs), ...readers]);
  }

  /** Once, at some time: records in conflict show another value from then on. */
  async #changePolicy(untilMs: number): Promise<void> {
    const { cluster, nodes, rng } = this.#asker;
    await cluster.kernel.sleep(rng.unit() * (untilMs - cluster.kernel.nowMs));
    await this.#asker.once(pick(nodes, rng), {
      method: "PUT",
      path: `/v1/policies/${PROMISED}`,
      body: { show: "fww" },
    });
  }

  async check(violations: Violations): Promise<void> {
    for (const reader of this.#readers) await reader.check(violations);
  }
}

class FeedReader {
  readonly #asker: Asker;
  readonly #rng: Rng;
  readonly #records = new Map<string, unknown>();
  readonly #wrong: string[] = [];
  /** Null where a clock may be wrong. */
  readonly #ends: ToldEnds | null;
  readonly #untold: string[] = [];
  #token: string | null = null;
  #node = "";

  constructor(asker: Asker, hasSoundClocks: boolean) {
    this.#asker = asker;
    this.#ends = hasSoundClocks ? new ToldEnds() : null;
    this.#rng = asker.rng.fork();
  }

  async work(untilMs: number): Promise<void> {
    const { kernel } = this.#asker.cluster;
    while (kernel.nowMs < untilMs) {
      await this.#follow(this.#next(), this.#rng.below(FOLLOW_MS));
      if (this.#rng.below(3) === 0) await kernel.sleep(this.#rng.below(AWAY_MS));
    }
  }

  /** Another node than before: a token has to hold there. */
  #next(): string {
    const others = this.#asker.nodes.filter((node) => node !== this.#node);
    this.#node = pick(others.length > 0 ? others : this.#asker.nodes, this.#rng);
    return this.#node;
  }

  /** Reads for so long, at one node. */
  async #follow(node: string, ms: number): Promise<void> {
    const { cluster } = this.#asker;
    this.#ends?.begin(cluster.member(node).node?.clock.wallMs() ?? 0, (key) => this.#isKnown(node, key));
    const over = cluster.kernel.sleep(ms).then(() => null);
    const since = this.#token === null ? "" : `&since=${this.#token}`;
    const headers = { accept: "application/x-ndjson" };
    const request = { method: "GET", path: `/v1/changes?bucket=${PROMISED}${since}`, headers };
    const onAnswered = (status: number): void => {
      if (status === 200 && !this.#asker.isInHome && !this.#asker.isReady(node))
        this.#wrong.push(`${node} took a reader at ${Math.round(cluster.kernel.nowMs)} ms, before it had caught up`);
    };
    const timeoutMs = Math.max(5_000, ms);
    const response = await cluster.request(node, request, { timeoutMs, onAnswered }).catch(() => null);
    if (response?.status === 200) await this.#read(response, over);
    // A refused reader comes again, but not at once.
    else await cluster.kernel.sleep(200);
  }

  async #read({ body }: ClientResponse, over: Promise<null>): Promise<void> {
    const reader = body?.getReader();
    if (!reader) return;
    const decoder = new TextDecoder();
    for (let text = ""; ;) {
      const next = await Promise.race([reader.read().catch(() => null), over]);
      if (next === null || next.done) break;
      const lines = (text + decoder.decode(next.value, { stream: true })).split("\n");
      text = lines.pop() ?? "";
      for (const line of lines) if (line !== "") this.#take(JSON.parse(line) as Line);
    }
    void reader.cancel().catch(() => {}); // it may be broken already
  }

  #take({ kind, token, data }: Line): void {
    if (kind === "token") this.#token = token ?? null;
    if (kind === "snapshot") {
      this.#records.clear();
      this.#token = null; // until the next one there is nothing to go on from
    }
    if (kind === "record" && data)
      this.#records.set(
        data.key,
        data.type === "map" ? plain({ type: "map", value: data.value }, data.key) : data.value,
      );
    if (kind === "deleted" && data) this.#records.delete(data.key);
    for (const key of this.#ends?.take(kind, data?.key, data?.expires) ?? [])
      this.#untold.push(`a reader came back by ${Math.round(this.#asker.cluster.kernel.nowMs)} ms, and has ${key}`);
  }

  #isKnown(node: string, key: string): boolean {
    const replica = this.#asker.replicaOf(key);
    const isAt = (holder: string): boolean =>
      [...(replica.image(holder)?.rows.values() ?? [])].some((row) => row.bucket === PROMISED && row.key === key);
    return (replica.isShard ? replica.nodes : [node]).every(isAt);
  }

  /** All nodes have the same, and the copy must be equal to that. */
  async check(violations: Violations): Promise<void> {
    for (const text of this.#wrong) violations.add("changes are no older than reads", text);
    for (const text of this.#untold) violations.add("ends are told", text);
    const node = pick(this.#asker.nodes, this.#rng);
    await this.#follow(node, LAST_MS);
    let differences = await this.#differences(node);
    // A node needs some seconds to be sure that no owner has a write that the reader has seen. Then it sends a snapshot.
    if (differences.length > 0 && differences.every(({ key }) => this.#excuseLoss(key))) {
      await this.#follow(node, LOSS_NOTICED_MS);
      differences = await this.#differences(node);
    }
    for (const { key, told, is } of differences)
      violations.add("changes are all told", `a reader that went on at ${node} has ${told} of ${key}, which is ${is}`);
  }

  #excuseLoss(key: string): boolean {
    const { replicas } = this.#asker;
    const lost = replicas.writesOf({ bucket: PROMISED, key }).find((write) => write.lost);
    return replicas.excuses.forLost("feed-corrected-later", lost);
  }

  async #differences(node: string): Promise<Difference[]> {
    const path = `/v1/kv/${PROMISED}?values&limit=1000`;
    const listed = (await this.#asker.cluster.getJson(node, path)) as { items: { key: string; value: unknown }[] };
    const shown = new Map(listed.items.map(({ key, value }) => [key, value]));
    return [...new Set([...shown.keys(), ...this.#records.keys()])]
      .map((key) => ({ key, told: textOf(this.#records.get(key)), is: textOf(shown.get(key)) }))
      .filter(({ told, is }) => told !== is);
  }
}

/** Of a document changes tell that there is one, and not what is in it. */
function textOf(value: unknown): string | undefined {
  const isDocument = typeof value === "object" && value !== null && ("engine" in value || "text" in value);
  return isDocument ? "a document" : JSON.stringify(value);
}
