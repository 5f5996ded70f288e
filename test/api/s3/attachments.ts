import { assert } from "../../../src/kernel/assert.ts";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { attachOp, FileClient, idOf, inField, outcomeOf } from "../../db/files/kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { pick } from "../../sim/workload.ts";
import { content, md5, settled } from "./client.ts";
import { placesFor, placesWith, shardOf } from "./homes-kit.ts";

// Files of records in the life of objects: in the same bucket, and half of them with the same chunks. Their steps have a random stream of
// their own, so a seed has the same faults with and without them.

const KEYS = ["file-a", "file-b"];
const KINDS = ["attach", "attach", "attach", "download", "download", "delete"];
const STREAM = 0x5f11e5;

/** What happened in a campaign, so that its reader sees that it tried what it claims. */
export const fileTally = { attached: 0, incomplete: 0, downloaded: 0, mustStay: 0 };

/** A write as its client saw it. Steps are counted when requests begin and end. */
interface Write {
  readonly key: string;
  readonly began: number;
  ended: number;
  outcome: "acknowledged" | "refused" | "unknown";
}

interface File {
  readonly key: string;
  readonly name: string;
  readonly bytes: Buffer;
  /** Null until the part is stored. */
  write: Write | null;
}

export class Attachments {
  readonly #c: SimCluster;
  readonly #rng: Rng;
  readonly #clients: readonly FileClient[];
  readonly #shared: readonly Buffer[];
  readonly #files: File[] = [];
  readonly #writes: Write[] = [];
  readonly #faults: string[] = [];
  #steps = 0;

  /** @param shared the contents of objects */
  constructor(c: SimCluster, seed: number, shared: readonly Buffer[]) {
    this.#c = c;
    this.#rng = seededRng(seed + STREAM);
    this.#clients = c.names.map((name) => new FileClient(c, name));
    this.#shared = shared;
  }

  /** Begins a request. Resolves when it has ended, with or without an answer. */
  step(): Promise<unknown> {
    const [kind, at] = [pick(KINDS, this.#rng), pick(this.#clients, this.#rng)];
    const request =
      kind === "delete"
        ? this.#delete(at)
        : kind === "download" && this.#files.length > 0
          ? this.#download(at)
          : this.#attach(at);
    return request.catch(() => {});
  }

  /** For a cluster at rest. Returns the MD5 of each file that a record has, and leaves no upload. */
  async judge(): Promise<string[]> {
    const c = this.#c;
    assert(this.#faults.length === 0, this.#faults.join());
    // A download would repair a holder.
    const stored = new Map(this.#files.map(({ name, bytes }) => [name, placesWith(c, md5(bytes))]));
    const kept: string[] = [];
    for (const file of this.#files) {
      const { key, name, bytes } = file;
      if (await this.#isKept(file)) {
        const lacking = placesFor(c, shardOf(c, key)).filter((place) => !stored.get(name)?.includes(place));
        assert(lacking.length === 0, `${lacking} lacks the chunk of file ${name}`);
        kept.push(md5(bytes));
      }
      const ended = await pick(this.#clients, this.#rng).tries(`DELETE /v1/uploads/box/${key}?upload=${idOf(name)}`);
      assert(ended === "204", `upload ${name} doesn't end: ${ended}`);
    }
    await settled(c);
    return kept;
  }

  async #isKept(file: File): Promise<boolean> {
    const { name, write } = file;
    const answers = await Promise.all(this.#clients.map((client) => this.#get(client, file)));
    const isKept = answers.every((answer) => answer === "200");
    assert(isKept || answers.every((answer) => answer.startsWith("404")), `file ${name} is answered with ${answers}`);
    if (!write || write.outcome === "refused") assert(!isKept, `file ${name} is there, although it was refused`);
    // Only a write that had not ended before an attach began may replace its file.
    const mayReplace = (other: Write): boolean =>
      other !== write && other.key === write?.key && other.outcome !== "refused" && other.ended > write.began;
    if (write?.outcome === "acknowledged" && !this.#writes.some(mayReplace)) {
      fileTally.mustStay += 1;
      assert(isKept, `file ${name} is lost`);
    }
    return isKept;
  }

  /** Half of the files have a key and a chunk of their own, so that no later write hides a loss. Some go on at another node. */
  async #attach(at: FileClient): Promise<void> {
    const rng = this.#rng;
    const name = `f${this.#files.length}`;
    const [key, bytes] = rng.below(2) ? [pick(KEYS, rng), pick(this.#shared, rng)] : [`file-${name}`, content(name)];
    const next = rng.below(3) === 0 ? pick(this.#clients, rng) : at;
    const file: File = { key, name, bytes, write: null };
    this.#files.push(file);
    if (this.#checked(await at.part(`box/${key}`, name, 0, bytes)) !== "204") return;
    file.write = this.#begin(key);
    const outcome = await next.ops(`box/${key}`, inField("photo", attachOp(name, bytes.length)));
    this.#end(file.write, outcome);
    if (outcome === "200") fileTally.attached += 1;
    if (outcome === "409 upload-incomplete") fileTally.incomplete += 1;
  }

  async #delete(at: FileClient): Promise<void> {
    const write = this.#begin(pick(KEYS, this.#rng));
    this.#end(write, await at.tries(`DELETE /v1/kv/box/${write.key}`));
  }

  async #download(at: FileClient): Promise<void> {
    const outcome = this.#checked(await this.#get(at, pick(this.#files, this.#rng)));
    if (outcome === "200") fileTally.downloaded += 1;
  }

  async #get(at: FileClient, { key, name, bytes }: File): Promise<string> {
    const reply = await at.ask(`GET /v1/files/box/${key}?file=${idOf(name)}`);
    return reply.status === 200 && !reply.bytes.equals(bytes) ? `other bytes than those of ${name}` : outcomeOf(reply);
  }

  #begin(key: string): Write {
    const write: Write = { key, began: this.#steps++, ended: Number.POSITIVE_INFINITY, outcome: "unknown" };
    this.#writes.push(write);
    return write;
  }

  #end(write: Write, outcome: string): void {
    if (this.#checked(outcome).startsWith("5")) return;
    write.outcome = outcome.startsWith("2") ? "acknowledged" : "refused";
    write.ended = this.#steps++;
  }

  /** Notes an answer that no fault of this life explains. */
  #checked(outcome: string): string {
    if (!/^(20[04]|404|409 upload-incomplete|50[347])/.test(outcome))
      this.#faults.push(`a request about a file got ${outcome}`);
    return outcome;
  }
}
