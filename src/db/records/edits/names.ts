import {
  type Cell,
  type CountRange,
  type IdRange,
  idOfText,
  type NamedStock,
  type Names,
  namesOf,
} from "../../../../crdt/index.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { toBase64Url, utf8, Writer } from "../../../core/kernel/bytes.ts";
import { parseActorId } from "../../../core/kernel/ids.ts";
import { equalMacs } from "../../../core/kernel/mac.ts";
import type { RowKey } from "../../../storage/store.ts";
import type { LocalShard } from "../../local-shard.ts";

// Names of values as text. The change feed sends them to devices, and a device's edit lists those that it removes.
//
//   4503599627370497                      the id of a value
//   4503599627370497=25                   the id of a counter with bounds, and its value
//   4503599627370497=25=["stock"]         the same in an edit, with the counter's path
//   +eu@17.9c2f:5,6,7,MAC                 the counts from 6 to 7 in one run's sum of increments; `-` for its sum of decrements

/** 12 bytes in base64url. */
const MAC_CHARS = 16;

const RANGE = /^([+-])(.+):(\d{1,16}),(\d{1,39}),(\d{1,39}),([\w-]+)(?:@(\d{1,39}))?$/;
/** A tombstone stores the value of a counter with bounds in 128 bits, which hold any 38 digits. */
const ID = /^(\d{1,16})(?:=(-?\d{1,38})(?:=(\[.*\]))?)?$/s;

/** Writes and reads the names of one record. A range has a MAC for its end, because a client that could make up ranges could cancel future
 *  counts. The MAC depends only on the cluster's salt, so it survives a restore. */
export class RecordNames {
  readonly #local: Pick<LocalShard, "env" | "config">;
  readonly #key: RowKey;

  constructor(local: Pick<LocalShard, "env" | "config">, key: RowKey) {
    this.#local = local;
    this.#key = key;
  }

  /** @param cells from a row as readers see it */
  of(cells: readonly Cell[]): string[] {
    const { ids, ranges, stocks } = namesOf(cells);
    return [
      ...ids.map(([id]) => [id, ...stocks.filter((stock) => stock.id === id).map(({ value }) => value)].join("=")),
      ...ranges.map((range) => this.ofRange(range)),
    ];
  }

  ofRange(range: CountRange): string {
    const { actor, base, side, from, to } = range;
    return `${side === "plus" ? "+" : "-"}${actor}:${base},${from},${to},${this.#macOf(range)}`;
  }

  /** Throws `bad-item`. */
  parse(texts: readonly string[]): Names {
    const [ids, ranges, stocks]: [IdRange[], CountRange[], NamedStock[]] = [[], [], []];
    for (const text of texts) {
      const [, digits, value, path] = ID.exec(text) ?? [];
      const id = Number(digits);
      if (!Number.isSafeInteger(id)) ranges.push(this.parseRange(text));
      else ids.push([id, id]);
      if (value !== undefined)
        stocks.push({ id, value: BigInt(value), place: path === undefined ? undefined : idOfText(path) });
    }
    return { ids, ranges, stocks };
  }

  /** Throws `bad-item`. */
  parseRange(text: string): CountRange {
    const [, sign, actor = "", base, from = "0", to = "0", mac = "", end = to] = RANGE.exec(text) ?? [];
    const side = sign === "+" ? "plus" : "minus";
    const range = { actor, base: Number(base), side, from: BigInt(from), to: BigInt(to) } as const;
    const signed = { ...range, to: BigInt(end) };
    if (!sign || range.from > range.to || range.to > signed.to || !equalMacs(utf8(mac), utf8(this.#macOf(signed))))
      throw new InputError(
        "bad-item",
        `${JSON.stringify(text.slice(0, 120))} is not a name that this cluster has given to a value of this record: copy it unchanged from the change feed`,
      );
    return { ...range, actor: parseActorId(actor) };
  }

  #macOf({ actor, base, side, to }: Omit<CountRange, "actor" | "from"> & { readonly actor: string }): string {
    const { env, config } = this.#local;
    const out = new Writer().raw(config.cluster.salt).text("range").text(this.#key.bucket).text(this.#key.key);
    return toBase64Url(out.text(`${side} ${actor} ${base} ${to}`).finishInto(env.sha256)).slice(0, MAC_CHARS);
  }
}
