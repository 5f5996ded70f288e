import { present } from "../../../src/kernel/assert.ts";
import type { Rng } from "../../../src/kernel/rng.ts";
import type { SimCluster } from "../cluster.ts";
import { sendJson, setHome, settled } from "../homes.ts";
import { moved } from "../moves.ts";
import { pick } from "../workload.ts";

// The clients of the expiry model's checks. Time passes in ticks. Requests are sent early in a tick, and TTLs end late
// in a tick, so that no result depends on a few milliseconds.

const TICK_MS = 500;
const END_OFFSET_MS = 350;
export const NEVER = Number.POSITIVE_INFINITY;

export interface Key {
  readonly name: string;
  /** A register takes `put`, and a map takes `op`. */
  readonly type: "register" | "map";
}

export interface Write {
  readonly kind: "put" | "op" | "ttl" | "delete";
  /** The value is `v` and this number. */
  readonly id: number;
  /** The field of a map that an `op` assigns. A `put` has the field `whole`. */
  readonly field: string;
  /** The last tick in which the record shows. `NEVER` is `ttl=none`, and undefined is a write without a `ttl`. */
  readonly end: number | undefined;
}

export interface View {
  /** The ids of all values, with the siblings, in ascending order. */
  readonly ids: readonly number[];
  /** The ids of the values that the read returns: the winner of the register, or of each field. */
  readonly winners: readonly number[];
  /** The tick of the reported expiry time. */
  readonly end: number;
  readonly conflict: string | null;
}

export const ascending = (ids: Iterable<number>): number[] => [...new Set(ids)].sort((a, b) => a - b);
const idsIn = (json: unknown): number[] => [...JSON.stringify(json).matchAll(/"v(\d+)"/g)].map(([, id]) => Number(id));

export class World {
  readonly c: SimCluster;
  readonly rng: Rng;
  /** What happened to each key, or to all of them. */
  readonly #history: { readonly key: string | null; readonly line: string }[] = [];
  #ids = 0;
  #moveTo = "";

  constructor(c: SimCluster, rng: Rng) {
    this.c = c;
    this.rng = rng;
  }

  /** Chooses where the bucket is and where it will move. Each node holds each home, so that all take writes in a partition. */
  async placeBucket(): Promise<void> {
    const routes = [
      ["everywhere", "one"],
      ["one", "everywhere"],
      ["one", "two"],
    ] as const;
    const [from, to] = pick(routes, this.rng);
    for (const home of [from, to].filter((name) => name !== "everywhere"))
      await setHome(this.c, home, {
        buckets: [home === from ? "b" : `${home}-`],
        regions: { eu: 1, us: 1, ap: 1 },
        shards: 1,
      });
    this.#moveTo = to;
    this.note(null, `the bucket is in ${from}`);
  }

  async move(): Promise<void> {
    this.note(null, `the bucket moves to ${this.#moveTo}`);
    await moved(this.c, pick(this.c.names, this.rng), this.#moveTo);
    this.note(null, "the move has ended");
  }

  async synced(): Promise<void> {
    await this.c.converged();
    await settled(this.c);
  }

  /** Whether some node's disk has a row of the key. */
  hasRow({ name }: Key): boolean {
    const images = this.c.names.map((node) => this.c.wholeImage(node));
    const stores = images.flatMap(({ data, shards }) => [data, ...(shards?.values() ?? [])]);
    return stores.some(({ rows }) => [...rows.values()].some(({ bucket, key }) => bucket === "b" && key === name));
  }

  get #wallMs(): number {
    return present(this.c.member("eu").node, "eu runs").clock.wallMs();
  }

  get now(): number {
    return Math.floor(this.#wallMs / TICK_MS);
  }

  /** Waits until the next tick begins, or a later one. */
  async nextTick(tick = 0): Promise<void> {
    await this.c.kernel.sleep(Math.max(tick, this.now + 1) * TICK_MS + 1 - this.#wallMs);
  }

  note(key: string | null, line: string): void {
    this.#history.push({ key, line: `  tick ${this.label(this.now)}: ${line}` });
  }

  /** A tick's last digits. */
  label(tick: number): string {
    return tick === NEVER ? "never" : String(tick % 10_000);
  }

  /** Throws with the key's history. */
  check(holds: boolean, key: string, violation: string): void {
    if (holds) return;
    const lines = this.#history.filter((entry) => entry.key === null || entry.key === key).map(({ line }) => line);
    throw new Error([`${key} in tick ${this.label(this.now)}: ${violation}`, ...lines].join("\n"));
  }

  /** @param shortest the least number of ticks after this one in which a record with the write's TTL shows */
  anyWrite({ type }: Key, shortest = 0): Write {
    const { rng } = this;
    const value = type === "map" ? "op" : "put";
    const kind = pick([value, value, value, value, value, "ttl", "ttl", "delete"] as const, rng);
    const end = this.now + shortest + rng.below(9);
    const ends = {
      put: [end, end, undefined],
      op: [end, end, undefined, undefined, undefined, NEVER],
      ttl: [end, end, end, NEVER],
      delete: [undefined],
    };
    return {
      kind,
      id: ++this.#ids,
      field: kind === "op" ? pick(["a", "b", "c"], rng) : "whole",
      end: pick(ends[kind], rng),
    };
  }

  /** The query that makes a record show until this tick. */
  ttlQuery(end: number | undefined): string {
    if (end === undefined) return "";
    return `?ttl=${end === NEVER ? "none" : `${end * TICK_MS + END_OFFSET_MS - this.#wallMs}ms`}`;
  }

  async write(node: string, key: Key, { kind, id, field, end }: Write): Promise<void> {
    const what = kind === "put" || kind === "op" ? `${kind} ${field}=v${id}` : kind;
    this.note(key.name, `${node}: ${what}${end === undefined ? "" : ` until ${this.label(end)}`}`);
    const [path, value] = [`b/${key.name}${this.ttlQuery(end)}`, `v${id}`];
    const ops = kind === "op" ? [{ op: "update", field, ops: [{ op: "assign", value }] }] : [];
    const response = await (kind === "delete"
      ? this.c.request(node, { method: "DELETE", path: `/v1/kv/${path}` })
      : kind === "put"
        ? sendJson(this.c, node, "PUT", `/v1/kv/${path}`, value)
        : sendJson(this.c, node, "POST", `/v1/ops/${path}`, { ops }));
    const text = await response.text();
    const isAbsent = response.status === 404 && (kind === "ttl" || kind === "delete");
    this.check(response.ok || isAbsent, key.name, `the write got ${response.status} ${text}`);
  }

  async read(node: string, { name }: Pick<Key, "name">): Promise<View> {
    type Body = { shown: unknown; siblings: unknown; expires?: string | null; conflict: string | null };
    const body = (await this.c.getJsonIfAny(node, `/v1/kv/b/${name}?view=record`)) as Body | null;
    if (body === null) return { ids: [], winners: [], end: NEVER, conflict: null };
    const ids = ascending(idsIn([body.shown, body.siblings]));
    const end = body.expires ? Math.floor(Date.parse(body.expires) / TICK_MS) : NEVER;
    this.note(name, `${node} shows [${ids}] until ${this.label(end)}`);
    return { ids, winners: idsIn(body.shown), end, conflict: body.conflict };
  }
}
