// Token-aware routing: the client hashes a key to its shard, and tries a holder first. It learns the shard map in the background, and only
// reorders the application's URLs. Any node accepts any request, so a missing or wrong map only costs an extra hop.

export interface Place {
  readonly bucket: string;
  readonly key: string;
}

/** The response to `GET /v1/buckets/{bucket}/shards`. */
interface ShardMap {
  readonly version: number;
  readonly seed: number;
  readonly together: string | null;
  readonly segment?: number;
  readonly shards: readonly (readonly { readonly node: string; readonly region: string }[])[];
  /** Replaces the other members if the home groups keys by a later segment than the first. */
  readonly bySegment?: Omit<ShardMap, "version" | "bySegment">;
}

interface Bucket {
  map?: ShardMap;
  /** Responses since the last round of probes. */
  answers: number;
  roundMs: number;
  mapMs: number;
}

/** The node behind a URL. A response about a key doesn't reveal it, because such a response names the holder. */
interface Node {
  readonly id: string | null;
  readonly region: string | null;
  readonly askedMs: number;
  isReady: boolean;
}

/** Sends one GET to one node. */
type Get = (node: string, path: string) => Promise<Response>;

// A round of probes starts only after this many responses and this much time since the last round. So a short script never probes.
const ROUND_RESPONSES = 16;
const ROUND_MS = 5_000;
// After this time, a round fetches the information again, even if nothing seems to have changed.
const FRESH_MS = 60_000;
const BUCKETS_MAX = 256;

export class Routes {
  readonly #urls: readonly string[];
  readonly #nodes = new Map<string, Node>();
  readonly #buckets = new Map<string, Bucket>();
  #isProbing = false;
  #pausedMs = 0;

  constructor(urls: readonly string[]) {
    this.#urls = urls;
  }

  /** The URLs of the key's ready holders in the nearest region, the best first. All clients choose the same holder for a key, because
   *  writes of one key at two holders would be concurrent. @param urls the nearest first */
  holdersOf({ bucket, key }: Place, urls: readonly string[]): string[] {
    const map = this.#buckets.get(bucket)?.map;
    if (!map || isWithin(ROUND_MS, this.#pausedMs)) return [];
    const { seed, together, segment = 1, shards } = map;
    const hashed = together === null ? `${bucket}\0${key}` : `\0${key.split(together, segment)[segment - 1] ?? key}`;
    const hash = hashOf(seed, hashed);
    const nearest = urls.map((url) => this.#nodes.get(url)).find(Boolean);
    const near = (shards[hash % shards.length] ?? []).filter(({ region }) => region === nearest?.region);
    // The lowest 8 bits have chosen the shard.
    const first = (hash >>> 8) % near.length;
    return [...near.slice(first), ...near.slice(0, first)].flatMap(({ node }) =>
      urls.filter((url) => this.#nodes.get(url)?.isReady && this.#nodes.get(url)?.id === node),
    );
  }

  /** Stops preferring the node until a probe finds it ready again, so that no request has to find out whether it is back. */
  failed(url: string): void {
    const node = this.#nodes.get(url);
    if (node) node.isReady = false;
  }

  /** Lets requests go to the first node for some seconds. */
  pause(): void {
    this.#pausedMs = Date.now();
  }

  /** Records the response to a request about a key, and starts a round of probes if one is due. */
  answered({ bucket: name }: Place, url: string, { headers }: Response, get: Get): void {
    const version = headers.get("starling-shard-map");
    // The bucket has no home with the public hash. A single URL leaves no choice.
    if (version === null || this.#urls.length < 2) return void this.#buckets.delete(name);
    const bucket = this.#buckets.get(name) ?? { answers: 0, roundMs: 0, mapMs: 0 };
    // Reinsert the bucket to keep the map in LRU order.
    this.#buckets.delete(name);
    this.#buckets.set(name, bucket);
    if (this.#buckets.size > BUCKETS_MAX) this.#buckets.delete(this.#buckets.keys().next().value as string);
    bucket.answers += 1;
    if (bucket.answers < ROUND_RESPONSES || isWithin(ROUND_MS, bucket.roundMs)) return;
    bucket.answers = 0;
    bucket.roundMs = Date.now();
    void this.#probe(get);
    const isFresh = Number(version) <= (bucket.map?.version ?? -1) && isWithin(FRESH_MS, bucket.mapMs);
    if (!isFresh) void fetchMap(bucket, () => get(url, `/v1/buckets/${encodeURIComponent(name)}/shards`));
  }

  /** Finds out which node is behind each URL that is not known to be ready. Never rejects. */
  async #probe(get: Get): Promise<void> {
    if (this.#isProbing) return;
    this.#isProbing = true;
    const probes = this.#urls.map(async (url): Promise<[string, Node | undefined]> => {
      const known = this.#nodes.get(url);
      if (known && isWithin(known.isReady ? FRESH_MS : ROUND_MS, known.askedMs)) return [url, known];
      const askedMs = Date.now();
      try {
        const response = await get(url, "/health/ready");
        await response.text();
        const { headers, ok } = response;
        return [
          url,
          { id: headers.get("starling-node"), region: headers.get("starling-region"), askedMs, isReady: ok },
        ];
      } catch {
        return [url, known && { ...known, askedMs, isReady: false }];
      }
    });
    // Store all results at once. Otherwise a distant node that responds first would count as the nearest.
    for (const [url, node] of await Promise.all(probes)) if (node) this.#nodes.set(url, node);
    this.#isProbing = false;
  }
}

/** Never rejects: without a new map, the old one stays. */
async function fetchMap(bucket: Bucket, send: () => Promise<Response>): Promise<void> {
  try {
    const body = (await (await send()).json()) as ShardMap;
    const map = { ...body, ...body.bySegment };
    if (!map.shards.every((holders) => holders.every(({ node }) => node))) return;
    bucket.map = map;
    bucket.mapMs = Date.now();
  } catch {
    // An error response has no shards. The next round retries.
  }
}

/** Also false if the clock was set back by more than `ms`. */
function isWithin(ms: number, sinceMs: number): boolean {
  return Math.abs(Date.now() - sinceMs) < ms;
}

/** The same as the nodes' public hash (cluster/placement/public-hash.ts). */
export function hashOf(seed: number, text: string): number {
  let hash = seed;
  for (const byte of new TextEncoder().encode(text)) hash = Math.imul(hash ^ byte, 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
