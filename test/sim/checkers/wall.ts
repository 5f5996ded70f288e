import type { Shard } from "../../../src/cluster/placement/shard-map.ts";
import { fromUtf8 } from "../../../src/kernel/bytes.ts";
import { isAuxRow, recordOfAuxRow } from "../../../src/replica/rows/aux-rows.ts";
import type { Message } from "../../../src/runtime/transport/channels.ts";
import type { Commit, RowKey } from "../../../src/storage/store.ts";
import type { LogLine } from "../observed.ts";
import type { Violations } from "./history.ts";

export interface WallOptions {
  readonly isInside: (node: string) => boolean;
  /** The shard to which a key belongs that was found in this home. */
  readonly shardOf: (key: RowKey, home: string) => Shard;
  /** Finds a key or a value of the home in a text. */
  readonly marker: RegExp;
  /** True if no call about data may pass through a node outside. */
  readonly refuses: boolean;
}

/** The first message of a channel to a holder, as far as it is looked at. */
interface SentOn {
  readonly shard?: number;
  readonly head?: { readonly id?: string; readonly path?: string };
}

/** Data of a home stays in its regions and in its shards, and a call is sent on once. */
export class Wall {
  readonly #o: WallOptions;
  readonly #violations: Violations;
  /** By the id of a request and a proxy: how many of its calls the proxy has yet to pass on. */
  readonly #proxies = new Map<string, number>();
  /** By the id of a call: the node that has sent it on. */
  readonly #senders = new Map<string, string>();

  constructor(options: WallOptions, violations: Violations) {
    this.#o = options;
    this.#violations = violations;
  }

  opened(node: string, shard: Shard): void {
    if (!this.#o.isInside(node)) this.#violations.add("homes are walls", `${node} has a folder of ${shard.name}`);
  }

  committed(node: string, shard: Shard, { rows }: Pick<Commit, "rows">): void {
    for (const row of rows) {
      const record = isAuxRow(row) ? recordOfAuxRow(row).record : row;
      const right = this.#o.shardOf(record, shard.home);
      if (right.number !== shard.number)
        this.#violations.add(
          "homes are walls",
          `${node} has ${record.bucket}/${record.key} in ${shard.name}, and it belongs to ${right.name}`,
        );
    }
  }

  logged({ node, event, fields }: LogLine): void {
    if (!this.#o.isInside(node)) this.#search(node, `its log (${event})`, Object.values(fields).map(textOf).join(" "));
  }

  /** @param content of a file, or what a node answers about one */
  stored(node: string, file: string, content: unknown): void {
    if (!this.#o.isInside(node)) this.#search(node, file, textOf(content));
  }

  /** To be called when a node opens a channel to another one. */
  sent(node: string, to: string, first: Message, kind = ""): void {
    const isDetour = kind === "detour";
    const head = isDetour ? (first.head as { head: unknown }).head : first.head;
    const { id, path } = (head as SentOn | undefined)?.head ?? {};
    if (this.#o.refuses && !this.#o.isInside(node))
      this.#search(node, `a call to ${to}`, `${path} ${textOf(first.bytes)}`);
    if (id === undefined) return;
    // The proxy of a detour may pass each call on, once, and only directly. A request has a call for each shard, all with its id.
    const calls = this.#proxies.get(`${id} ${node}`) ?? 0;
    if (!isDetour && calls > 0) return void this.#proxies.set(`${id} ${node}`, calls - 1);
    if (isDetour) this.#proxies.set(`${id} ${to}`, (this.#proxies.get(`${id} ${to}`) ?? 0) + 1);
    const sender = this.#senders.get(id) ?? node;
    this.#senders.set(id, sender);
    if (sender !== node) this.#violations.add("one hop", `${node} sends ${path} to ${to}, and has it from ${sender}`);
  }

  #search(node: string, where: string, text: string): void {
    const [found] = this.#o.marker.exec(text) ?? [];
    if (found !== undefined)
      this.#violations.add("homes are walls", `${node} is outside, and has ${found} in ${where}`);
  }
}

function textOf(value: unknown): string {
  if (value instanceof Uint8Array) return fromUtf8(value.map((byte) => byte & 0x7f));
  return typeof value === "object" && !(value instanceof Error) ? JSON.stringify(value) : String(value);
}
