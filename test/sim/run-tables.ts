import { Policies } from "../../src/core/conflicts/policy.ts";
import { homeOf } from "../../src/core/metadata/homes.ts";
import type { AgreedTable, Column, Declaration } from "../../src/core/metadata/tables.ts";
import type { KeptTable } from "../../src/db/sql/backend.ts";
import { tableOwnersOf } from "../../src/db/sql/homes/table-owners.ts";
import type { TableRow } from "../../src/db/sql/rows.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { openMemoryStore } from "../../src/storage/memory/store.ts";
import type { KeyRange, RowRead } from "../../src/storage/store.ts";
import type { FinalNode } from "./checkers/final.ts";
import { Violations } from "./checkers/history.ts";
import { checkTable } from "./checkers/tables.ts";
import type { SimCluster } from "./cluster.ts";
import { PROMISED } from "./customer.ts";
import type { Replicas } from "./replicas.ts";
import { SimTables } from "./tables.ts";
import { BUCKET } from "./workload.ts";

const NAME = "records";
/** Of what customers write. */
const PROMISED_NAME = "promised";
const TRY_MS = 500;
const COPY_MS = 40;

const column = (name: string, type: Column["type"], ...path: string[]): Column => ({ name, type, path });
const FIRST: Declaration = { bucket: BUCKET, columns: [column("value", "json")], indexes: [] };
const SECOND: Declaration = {
  bucket: BUCKET,
  columns: [column("value", "json"), column("sum", "integer", "sum"), column("deep", "boolean", "deep", "on")],
  indexes: [["sum"]],
};

const THIRD: Declaration = { bucket: PROMISED, columns: [column("value", "json")], indexes: [] };

/** A table over all that clients write, declared while they do, and once more otherwise; and one over what customers write. */
export class RunTables {
  readonly #cluster: SimCluster;
  readonly #replicas: Replicas;
  readonly #rng: Rng;
  readonly #files = new Map<string, SimTables>();
  readonly #hasCustomers: boolean;
  #isOver = false;
  #lastRequest: Promise<unknown> = Promise.resolve();
  /** Hears what SQL may show of customers' records. */
  onShown: (node: string, rows: ReadonlyMap<string, TableRow>) => void = () => {};

  constructor(cluster: SimCluster, replicas: Replicas, rng: Rng, hasCustomers: boolean) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    this.#rng = rng;
    this.#hasCustomers = hasCustomers;
  }

  of(name: string): SimTables {
    const known = this.#files.get(name);
    if (known) return known;
    const files = new SimTables(this.#rng.fork(), (range) => this.#readStored(name, range));
    files.onShown = ({ table }, rows) => table === PROMISED_NAME && this.onShown(name, rows);
    files.isReplicaWhole = () => this.#cluster.member(name).running?.replica.readiness.check(true).ready ?? false;
    this.#files.set(name, files);
    return files;
  }

  /** As another process reads it: what it found is older by the time that it is written. */
  async #readStored(name: string, range: KeyRange): Promise<readonly RowRead[]> {
    const image = this.#cluster.image(name);
    const found = image ? await openMemoryStore({ image }).scanKeys(range) : [];
    await this.#cluster.kernel.sleep(COPY_MS);
    return found;
  }

  async declare(restMs: number): Promise<void> {
    await this.#put(NAME, FIRST);
    if (this.#hasCustomers) await this.#put(PROMISED_NAME, THIRD);
    await this.#cluster.kernel.sleep(restMs);
    await this.#put(NAME, SECOND);
  }

  /** At whichever node takes it. */
  async #put(table: string, declaration: Declaration): Promise<void> {
    const { names, kernel } = this.#cluster;
    const body = JSON.stringify(declaration);
    const headers = { "content-type": "application/json" };
    for (let i = 0; !this.#isOver; i++) {
      const name = names[i % names.length] ?? "";
      const request = { method: "PUT", path: `/v1/tables/${table}`, headers, body };
      const response = this.#cluster.request(name, request, { timeoutMs: 10 * TRY_MS }).catch(() => null);
      this.#lastRequest = response;
      if ((await response)?.status === 200) return;
      await kernel.sleep(TRY_MS);
    }
  }

  /** Stops declaring tables, so that no declaration changes during the checks. */
  async end(): Promise<void> {
    this.#isOver = true;
    await this.#lastRequest;
  }

  /** Faults are over, and all nodes have the same. */
  async check(finals: readonly FinalNode[], withinMs: number, violations: Violations): Promise<void> {
    const { kernel } = this.#cluster;
    for (const files of this.#files.values()) files.isOver = true;
    const untilMs = kernel.nowMs + withinMs;
    for (const [node, name] of finals.flatMap((final) => [[final, NAME] as const, [final, PROMISED_NAME] as const])) {
      // What it has heard of: the control plane may be without its majority for good.
      const table = this.#cluster.member(node.name).running?.plane.state?.tables.get(name);
      if (!table) continue;
      if (this.#replicas.isInHome(table.declaration.bucket)) {
        await this.#checkOfHome(node, table, untilMs, violations);
        continue;
      }
      while (!(await this.#isReady(node.name, table)) && kernel.nowMs < untilMs) await kernel.sleep(TRY_MS);
      if (await this.#isReady(node.name, table)) await this.#checkAt(node, table, violations);
      else violations.add("tables are built", `${node.name} has not built its table`);
    }
  }

  /** A keeper hears of changes a little later than the holders, and no node outside the home has a file of the table. */
  async #checkOfHome(node: FinalNode, table: AgreedTable, untilMs: number, violations: Violations): Promise<void> {
    const { kernel } = this.#cluster;
    const state = this.#cluster.member(node.name).running?.plane.state;
    const home = state && homeOf(state, table.declaration.bucket);
    if (!this.#replicas.isInside(node.name) && this.of(node.name).names.some((file) => file.startsWith(table.table)))
      violations.add("homes are walls", `${node.name} is outside, and has a file of table ${table.table}`);
    if (!home || !tableOwnersOf(state.members, home).includes(node.name)) return;
    const kept = { ...table, firstShard: home.first };
    for (; kernel.nowMs < untilMs; await kernel.sleep(TRY_MS)) {
      const found = new Violations();
      await this.#checkAt(node, kept, found);
      if (found.count === 0) return;
    }
    await this.#checkAt(node, kept, violations);
  }

  async #checkAt(node: FinalNode, table: KeptTable, violations: Violations): Promise<void> {
    const range = { bucket: table.declaration.bucket, prefix: "", limit: 1_000, maxBytes: 2 ** 30 };
    const replicas = this.#replicas.isInHome(range.bucket)
      ? this.#replicas
          .shardsOf(this.#replicas.homeOf(range.bucket))
          .flatMap((shard) => shard.at(shard.nodes[0] ?? "") ?? [])
      : [this.#cluster.replica(node.name)];
    const pages = await Promise.all(replicas.map((replica) => replica.scan(range)));
    const scanned = new Map(pages.flatMap(({ rows }) => rows).map((row) => [row.key, row]));
    const policy = new Policies(() => this.#cluster.member(node.name).running?.plane.state ?? null).of(
      table.declaration.bucket,
      "",
    );
    checkTable(table.declaration, { node, rows: this.of(node.name).rowsOf(table), scanned, policy }, violations);
  }

  /** By its own word: what is damaged is healed, and has to be read again. */
  async #isReady(name: string, { table: wanted, version }: AgreedTable): Promise<boolean> {
    const { tables } = (await this.#cluster.getJson(name, "/v1/tables")) as {
      tables: { table: string; version: number; state: string; behind: number }[];
    };
    return tables.some(
      (table) => table.table === wanted && table.version === version && table.state === "ready" && table.behind === 0,
    );
  }
}
