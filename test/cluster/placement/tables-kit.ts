import { homeOf } from "../../../src/core/metadata/homes.ts";
import type { Engine, EngineQuery } from "../../../src/db/sql/backend.ts";
import { tableOwnersOf } from "../../../src/db/sql/homes/table-owners.ts";
import { differences, type NamedRow, nameRows } from "../../../src/db/sql/result-diff.ts";
import { InputError, present } from "../../../src/kernel/assert.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { covers } from "../../../src/security/auth/covered-keys.ts";
import { openMemoryStore } from "../../../src/storage/memory/store.ts";
import type { KeyRange, RowRead } from "../../../src/storage/store.ts";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { founded, newestState, nodesIn, sendJson } from "../../sim/homes.ts";
import { json } from "../../sim/scenarios/kit.ts";
import { SimTables } from "../../sim/tables.ts";
import { inCluster } from "../control-plane/clusters.ts";

// Tables in a simulated cluster with homes.

const COLUMNS = [
  { name: "key", type: "text" },
  { name: "v", type: "json" },
] as const;

/** Knows one thing of SQL: tables follow FROM and JOIN. The result has the rows of all of them. */
function engineOver(files: SimTables, runs: Kit["runs"]): Engine {
  const rowsOf = ({ sql, tables }: EngineQuery) =>
    [...sql.matchAll(/(?:FROM|JOIN) (\w+)/g)].flatMap(([, name]) => {
      const table = tables.find((one) => one.table === name);
      if (!table) throw new InputError("bad-sql", `no such table: ${name}`);
      return files
        .rowsOf(table)
        .filter(({ key }) => covers(table.ranges, key))
        .map(({ key, values }) => [key, values[0] ?? null]);
    });
  const told = new Map<number, NamedRow[]>();
  return {
    run: async (ask) => ({ columns: COLUMNS, rows: rowsOf(ask) }),
    async follow(ask, live) {
      runs.count += 1;
      const [before, rows] = [told.get(live), nameRows(COLUMNS, rowsOf(ask), (text) => text)];
      told.set(live, rows);
      return before ? { changes: differences(before, rows) } : { columns: COLUMNS, rows };
    },
    forget: (live) => void told.delete(live),
    onDamage: () => {},
    stop: () => {},
  };
}

export type Rows = Record<string, unknown>;

export interface Status {
  readonly state: string;
  readonly done: number;
  readonly problem: string | null;
  readonly home?: string;
  readonly keepers?: readonly { readonly node: string; readonly state: string; readonly done: number }[];
}

/** A live query as its reader has it. */
export interface Watched {
  readonly rows: Map<string, [key: string, value: unknown]>;
  /** The kinds of all events, with the type of a problem. */
  readonly events: string[];
  /** The rows after each event. */
  readonly history: Rows[];
  hasEnded: boolean;
}

export class Kit {
  readonly c: SimCluster;
  readonly filesAt: (node: string) => SimTables;
  /** How often the statements of live queries have run, at all nodes together. */
  readonly runs: { count: number };

  constructor(c: SimCluster, filesAt: (node: string) => SimTables, runs = { count: 0 }) {
    this.runs = runs;
    this.c = c;
    this.filesAt = filesAt;
  }

  keepers(bucket = "b"): readonly string[] {
    const state = newestState(this.c);
    return tableOwnersOf(state.members, present(homeOf(state, bucket), `${bucket} has a home`));
  }

  /** The nodes that have a file of the table. */
  having(table = "t"): string[] {
    return this.c.names.filter((node) => this.filesAt(node).names.some((name) => name.startsWith(`${table}.`)));
  }

  /** Declares a table with the whole value as its column, and waits until all its keepers have built it. */
  async declare(table = "t", bucket = "b"): Promise<void> {
    const declaration = { bucket, columns: [{ name: "v", type: "json", path: [] }] };
    const response = await sendJson(this.c, "eu1", "PUT", `/v1/tables/${table}`, declaration);
    if (response.status !== 200) throw new Error(await response.text());
    await this.c.kernel.sleep(1_000);
    await this.built(table);
  }

  async status(node: string, table = "t"): Promise<Status> {
    return (await this.c.getJson(node, `/v1/tables/${table}`)) as Status;
  }

  async built(table = "t", node = "eu1"): Promise<void> {
    for (let i = 0; ; i++) {
      const status = await this.status(node, table);
      if ((status.keepers ?? [status]).every(({ state }) => state === "ready")) return;
      if (i > 300) throw new Error(`${table} is not built: ${JSON.stringify(status)}`);
      await this.c.kernel.sleep(200);
    }
  }

  /** The rows by key, or the problem. */
  async ask(node: string, sql = "SELECT * FROM t", headers: Record<string, string> = {}): Promise<Rows> {
    const request = { method: "POST", path: "/v1/query", headers: { ...json, ...headers } };
    const response = await this.c.request(node, { ...request, body: JSON.stringify({ sql }) });
    const answer = JSON.parse(await response.text());
    if (response.status !== 200) return answer;
    return Object.fromEntries(answer.rows.map(([key, text]: [string, string]) => [key, JSON.parse(text)]));
  }

  async watch(node: string, sql = "SELECT * FROM t", headers: Record<string, string> = {}): Promise<Watched> {
    const request = { method: "POST", path: "/v1/query?live", headers: { ...json, ...headers } };
    const response = await this.c.request(node, { ...request, body: JSON.stringify({ sql }) });
    if (response.status !== 200 || !response.body) throw new Error(await response.text());
    const watched: Watched = { rows: new Map(), events: [], history: [], hasEnded: false };
    const reader = response.body.getReader();
    const read = async (): Promise<void> => {
      const decoder = new TextDecoder();
      let text = "";
      for (let next = await reader.read(); !next.done; next = await reader.read()) {
        const events = (text + decoder.decode(next.value, { stream: true })).split("\n\n");
        text = events.pop() ?? "";
        for (const event of events) take(watched, event);
      }
      watched.hasEnded = true;
    };
    void read().catch(() => watched.events.push("broken"));
    return watched;
  }
}

function take({ rows, events, history }: Watched, event: string): void {
  const [, kind, text = ""] = /event: (\w+)\ndata: (.*)/.exec(event) ?? [];
  if (kind === undefined) return;
  const data = JSON.parse(text);
  events.push(kind === "problem" ? `problem ${data.type}` : kind);
  if (kind === "snapshot") rows.clear();
  for (const { id, values } of data.rows ?? data.changes ?? [])
    if (values) rows.set(id, [values[0], JSON.parse(values[1])]);
    else rows.delete(id);
  history.push(Object.fromEntries(rows.values()));
}

/** Runs a test in a founded cluster whose nodes have files of tables that never fail, until the test says so. */
export function withTables(
  seed: number,
  counts: Readonly<Record<string, number>>,
  run: (kit: Kit, c: SimCluster) => Promise<void>,
  options: Omit<SimClusterOptions, "seed"> = {},
): Promise<void> {
  const all = new Map<string, SimTables>();
  const rng = seededRng(seed);
  const runs = { count: 0 };
  let cluster: SimCluster | undefined;
  const filesAt = (node: string): SimTables => {
    const readStored = async (range: KeyRange): Promise<readonly RowRead[]> => {
      const image = cluster?.image(node);
      return image ? openMemoryStore({ image }).scanKeys(range) : [];
    };
    const files = all.get(node) ?? Object.assign(new SimTables(rng.fork(), readStored), { isOver: true });
    all.set(node, files);
    return files;
  };
  const inTables = async (c: SimCluster): Promise<void> => {
    cluster = c;
    await founded(c);
    await run(new Kit(c, filesAt, runs), c);
  };
  const engine = (node: string): Engine => engineOver(filesAt(node), runs);
  return inCluster(seed, inTables, { nodes: nodesIn(counts), tables: filesAt, engine, ...options });
}
