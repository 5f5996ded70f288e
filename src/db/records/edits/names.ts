import {
  type Cell,
  type CountRange,
  type IdRange,
  idOf,
  idOfText,
  type NamedStock,
  type Names,
  namesOf,
} from "../../../../crdt/index.ts";
import { provenanceOf } from "../../../core/conflicts/field-provenance.ts";
import type { Replaced } from "../../../core/conflicts/offline-timestamps.ts";
import { mergesJsonAt } from "../../../core/conflicts/policy.ts";
import { InputError } from "../../../kernel/assert.ts";
import { fromBase64Url, fromUtf8, toBase64Url, utf8, Writer } from "../../../kernel/bytes.ts";
import { isJsonType } from "../../../kernel/content-types.ts";
import { parseActorId } from "../../../kernel/ids.ts";
import { equalMacs } from "../../../kernel/mac.ts";
import type { RowKey } from "../../../storage/store.ts";
import type { LocalShard } from "../../local-shard.ts";

// Names of values as text. The change feed sends them to devices, and a device's edit lists those that it removes.
//
//   4503599627370497                      the id of a value
//   4503599627370497=25                   the id of a counter with bounds, and its value
//   4503599627370497=25=["stock"]         the same in an edit, with the counter's path
//   +eu@17.9c2f:5,6,7,MAC                 the counts from 6 to 7 in one run's sum of increments; `-` for its sum of decrements
//   4503599627370497~STEPS~MAC            the id of a JSON value again, with the writes that led to the value, for the policy `json-merge`

/** The most characters of provenance in the names of one record. A device stores them with each edit of the record. */
export const PROVENANCE_CHARS_MAX = 16_384;

/** 12 bytes in base64url. */
const MAC_CHARS = 16;

const RANGE = /^([+-])(.+):(\d{1,16}),(\d{1,39}),(\d{1,39}),([\w-]+)(?:@(\d{1,39}))?$/;
/** A tombstone stores the value of a counter with bounds in 128 bits, which hold any 38 digits. */
const ID = /^(\d{1,16})(?:=(-?\d{1,38})(?:=(\[.*\]))?)?$/s;
const PROVENANCE = /^(\d{1,16})~([\w-]+)~([\w-]+)$/;

type Local = Pick<LocalShard, "env" | "config" | "plane" | "policies">;

/** Writes and reads the names of one record. A range has a MAC for its end, because a client that could make up ranges could cancel future
 *  counts. The MAC depends only on the cluster's salt, so it survives a restore. */
export class RecordNames {
  readonly #local: Local;
  readonly #key: RowKey;
  #provenanceChars = 0;

  constructor(local: Local, key: RowKey) {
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

  /** The names of a register's values, as one text. Under the policy `json-merge`, a second list repeats the ids with their provenance.
   *  So a device can say which writes it knows, also if the node of its edit no longer has these values, or doesn't have them yet. The
   *  plain ids stay, because devices compare them with the ids of their edits.
   *  @param separator `&` for values that a policy has merged into one, and a space for equal values */
  ofRegister(cells: readonly Cell[], separator: "&" | " "): string {
    const ids = this.of(cells).join(separator);
    if (!this.#hasProvenance(cells)) return ids;
    const provenance = cells.map((cell) => this.#ofProvenance(cell)).join(separator);
    this.#provenanceChars += provenance.length;
    return this.#provenanceChars > PROVENANCE_CHARS_MAX ? ids : `${ids} ${provenance}`;
  }

  #hasProvenance(cells: readonly Cell[]): boolean {
    const { policies } = this.#local;
    return (
      mergesJsonAt(policies.of(this.#key.bucket, this.#key.key), cells[0]?.path ?? []) &&
      this.#provenanceChars < PROVENANCE_CHARS_MAX &&
      cells.some(mayBeObject)
    );
  }

  #ofProvenance(cell: Cell): string {
    const steps = provenanceOf(cell).map(({ dot, paths }) => [dot.actor, dot.seq, ...paths]);
    const text = `${idOf(cell)}~${toBase64Url(utf8(JSON.stringify(steps)))}`;
    return `${text}~${this.#macOfProvenance(cell.path, text)}`;
  }

  /** The provenance that these names have for the values at one path. Other names are left out: an operation also names the values below
   *  its path, and a device changes the id in a name when it sends a refused edit again. */
  parseProvenance(path: readonly string[], texts: readonly string[]): Replaced[] {
    return texts.flatMap((text) => {
      const [, id, encoded = "", mac = ""] = PROVENANCE.exec(text) ?? [];
      if (!id || !equalMacs(utf8(mac), utf8(this.#macOfProvenance(path, `${id}~${encoded}`)))) return [];
      const lists = JSON.parse(fromUtf8(fromBase64Url(encoded))) as [string, number, ...string[][]][];
      const steps = lists.map(([actor, seq, ...paths]) => ({ dot: { actor: parseActorId(actor), seq }, paths }));
      return { id: Number(id), path, steps };
    });
  }

  ofRange(range: CountRange): string {
    const { actor, base, side, from, to } = range;
    return `${side === "plus" ? "+" : "-"}${actor}:${base},${from},${to},${this.#macOfRange(range)}`;
  }

  /** Throws `bad-item`. */
  parse(texts: readonly string[]): Names {
    const [ids, ranges, stocks]: [IdRange[], CountRange[], NamedStock[]] = [[], [], []];
    for (const text of texts) {
      if (PROVENANCE.test(text)) continue;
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
    if (!sign || range.from > range.to || range.to > signed.to || !equalMacs(utf8(mac), utf8(this.#macOfRange(signed))))
      throw new InputError(
        "bad-item",
        `${JSON.stringify(text.slice(0, 120))} is not a name that this cluster has given to a value of this record: copy it unchanged from the change feed`,
      );
    return { ...range, actor: parseActorId(actor) };
  }

  #macOfRange({ actor, base, side, to }: Omit<CountRange, "actor" | "from"> & { readonly actor: string }): string {
    return this.#macOf("range", `${side} ${actor} ${base} ${to}`);
  }

  /** A client that could make up provenance could claim to know future writes, whose fields would then lose. */
  #macOfProvenance(path: readonly string[], text: string): string {
    return this.#macOf("provenance", `${JSON.stringify(path)} ${text}`);
  }

  #macOf(purpose: string, text: string): string {
    const { env, config } = this.#local;
    const out = new Writer().raw(config.cluster.salt).text(purpose).text(this.#key.bucket).text(this.#key.key);
    return toBase64Url(out.text(text).finishInto(env.sha256)).slice(0, MAC_CHARS);
  }
}

function mayBeObject({ content }: Cell): boolean {
  return content.kind === "register" && isJsonType(content.contentType) && content.bytes.includes("{".charCodeAt(0));
}
