import { type ChildProcess, fork } from "node:child_process";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";
import { InputError } from "../../../kernel/assert.ts";
import { sizesOf } from "../../../kernel/memory-sizes.ts";
import { HIDDEN_CHILD } from "../../../platform.ts";
import type { Env, Timer } from "../../../runtime/env/env.ts";
import type { QueryResult, SqlValue } from "../api.ts";
import type { Engine, EngineQuery, Followed } from "../backend.ts";
import { withStrictNames } from "../quoted-names.ts";
import { ResultMemory, sizeOfRows } from "../result-memory.ts";
import { readStatement } from "../statement.ts";
import { fileOf } from "./paths.ts";
import type { Job, QueryReply, Rows, RunJob } from "./queries.worker.ts";
import type { TableSource } from "./reader.ts";
import { planTableOf, rowsTableOf } from "./schema.ts";

// The supervisor of the query process, which isolates clients' SQL from the node.

// The worker lies beside this file: as a source, compiled, and in the package (bin/program.mjs).
const WORKER = new URL(`./queries.worker${extname(import.meta.url)}`, import.meta.url);

export interface EngineLimits {
  /** How long one statement may run. */
  readonly runMs: number;
  /** Statements that run at once; SQLite has as many threads. */
  readonly atOnce: number;
  readonly waitingMax: number;
}

export const LIMITS: EngineLimits = { runMs: 5_000, atOnce: 4, waitingMax: 200 };
/** If a statement still runs this long after it was interrupted, its process is killed. */
const GRACE_MS = 1_000;
export const ATTACHED_MAX = 10;
/** What is kept for a live query is claimed in such steps, so that most new rows need no more room. */
const KEPT_STEP_BYTES = 1_024;

/** The final reply to a call. */
type FinalReply = Exclude<QueryReply, { readonly rows: unknown } | { readonly isUp: true }>;

interface Call {
  readonly job: RunJob;
  readonly rows: (readonly SqlValue[])[];
  /** Counts the rows while they arrive. Then the caller counts them. */
  readonly memory: ResultMemory;
  timer: Timer | null;
  /** Set if the rows didn't fit into memory. The call keeps its turn until its other rows have been discarded. */
  refusal?: unknown;
  resolve(reply: FinalReply): void;
  reject(error: unknown): void;
}

/** Runs statements in a process of its own. The process starts with the first statement. */
export class QueryProcess implements Engine {
  readonly #dataDir: string;
  readonly #env: Pick<Env, "timers" | "log" | "memory" | "account">;
  readonly #limits: EngineLimits;
  readonly #running = new Map<number, Call>();
  readonly #waiting: Call[] = [];
  /** Counts what the process keeps for each live query, from its first run until it is forgotten. */
  readonly #kept = new Map<number, ResultMemory>();
  #child: ChildProcess | null = null;
  #isUp = false;
  #lastId = 0;
  #stopped = false;
  onDamage: (table: string) => void = () => {};

  constructor(dataDir: string, env: Pick<Env, "timers" | "log" | "memory" | "account">, limits: EngineLimits = LIMITS) {
    this.#dataDir = dataDir;
    this.#env = env;
    this.#limits = limits;
  }

  async run(query: EngineQuery): Promise<QueryResult> {
    const { answer, rows } = await this.#submit(query, null);
    return { columns: "columns" in answer ? answer.columns : [], rows };
  }

  async follow(query: EngineQuery, live: number): Promise<Followed> {
    const kept = this.#kept.get(live) ?? new ResultMemory(this.#env.account, "live-queries");
    this.#kept.set(live, kept);
    const { answer, rows } = await this.#submit(query, live);
    if (this.#kept.has(live)) kept.resize(KEPT_STEP_BYTES * Math.ceil(answer.keptBytes / KEPT_STEP_BYTES));
    if ("changes" in answer) return { changes: answer.changes };
    const { columns, ids } = answer as Extract<QueryReply, { readonly columns: unknown }>;
    return { columns, rows: rows.map((values, i) => ({ id: ids?.[i] ?? "", values })) };
  }

  forget(live: number): void {
    this.#kept.get(live)?.release();
    this.#kept.delete(live);
    this.#send({ do: "forget", live });
  }

  stop(): void {
    this.#stopped = true;
    this.#onProcessLost("this node is stopping");
  }

  async #submit(
    { sql, params, tables }: EngineQuery,
    live: number | null,
  ): Promise<{ answer: Exclude<FinalReply, { readonly slug: string }>; rows: Call["rows"] }> {
    const asRead = readStatement(sql, params);
    const named = tables.filter(({ table }) => asRead.words.has(table));
    const columns = named.flatMap(({ declaration }) => declaration.columns.map(({ name }) => name));
    const statement = withStrictNames(asRead, columns);
    if (named.length > ATTACHED_MAX)
      throw new InputError(
        "bad-sql",
        `a statement may name ${ATTACHED_MAX} tables at most, but this one names ${named.length}`,
      );
    if (this.#waiting.length >= this.#limits.waitingMax)
      throw new InputError("too-many-queries", "too many statements are waiting for their turn: try again");
    const files = named.map(
      (source): TableSource => ({
        table: source.table,
        path: fileOf(this.#dataDir, source),
        copy: source.ranges ? rowsTableOf(source) : statement.isPlan ? planTableOf(source) : null,
      }),
    );
    const ranges = named.flatMap(({ table, ranges }) => (ranges ? [[table, ranges] as const] : []));
    const id = ++this.#lastId;
    const job: RunJob = {
      do: "run",
      id,
      sql: statement.sql,
      bare: statement.bare,
      params: statement.params,
      isPlan: statement.isPlan,
      callsFold: statement.callsFold,
      files,
      ranges,
      live,
    };
    const rows: Call["rows"] = [];
    const memory = new ResultMemory(this.#env.account, "requests");
    const answer = await new Promise<FinalReply>((resolve, reject) => {
      this.#waiting.push({ job, rows, memory, timer: null, resolve, reject });
      this.#pump();
    }).finally(() => memory.release());
    if (!("slug" in answer)) return { answer, rows };
    if (answer.slug !== "damaged") throw this.#errorOf(answer);
    for (const { table } of named) this.onDamage(table);
    throw new InputError(
      "table-building",
      `a table's file is damaged, and is being rebuilt: try again (${answer.message})`,
    );
  }

  #errorOf({ slug, message }: { readonly slug: string; readonly message: string }): InputError {
    const { runMs } = this.#limits;
    return new InputError(
      slug,
      slug === "query-too-long"
        ? `the statement was ended after ${runMs / 1_000} s: narrow the query, or give the table an index that it can use`
        : message,
    );
  }

  #pump(): void {
    while (this.#running.size < this.#limits.atOnce) {
      const call = this.#waiting.shift();
      if (!call) return;
      if (this.#stopped) {
        call.reject(new InputError("no-queries", "this node is stopping"));
        continue;
      }
      this.#running.set(call.job.id, call);
      this.#child ??= this.#start();
      if (this.#isUp) this.#watch(call);
      this.#send(call.job);
    }
  }

  #watch(call: Call): void {
    const { id } = call.job;
    call.timer = this.#env.timers.after(this.#limits.runMs, () => {
      this.#send({ do: "interrupt", id });
      call.timer = this.#env.timers.after(GRACE_MS, () => this.#end(id));
    });
  }

  #start(): ChildProcess {
    const child = fork(fileURLToPath(WORKER), [String(sizesOf(this.#env).sqlBytes)], {
      ...HIDDEN_CHILD,
      serialization: "advanced",
      execArgv: ["--max-old-space-size=256"],
      stdio: ["ignore", "ignore", "inherit", "ipc"],
    });
    child.on("message", (reply: QueryReply) => child === this.#child && this.#onReply(reply));
    child.on("error", (error) => child === this.#child && this.#onProcessLost(error.message));
    child.on("exit", (code, signal) => child === this.#child && this.#onProcessLost(`it ended with ${signal ?? code}`));
    child.unref();
    child.channel?.unref();
    return child;
  }

  #send(job: Job): void {
    // Send errors can be ignored: either a reply arrives, or the process exits.
    if (this.#child?.connected) this.#child.send(job, () => {});
  }

  #onReply(reply: QueryReply): void {
    if ("isUp" in reply) {
      this.#isUp = true;
      for (const call of this.#running.values()) this.#watch(call);
      return;
    }
    const call = this.#running.get(reply.id);
    if (!call) return;
    if ("rows" in reply) {
      this.#addRows(call, reply.rows);
      return;
    }
    this.#running.delete(reply.id);
    call.timer?.cancel();
    const { live } = call.job;
    // The query has ended during this run, which has stored its result again.
    if (live !== null && !this.#kept.has(live)) this.forget(live);
    if (call.refusal) call.reject(call.refusal);
    else call.resolve(reply);
    this.#pump();
  }

  #addRows(call: Call, rows: Rows): void {
    if (call.refusal) return;
    try {
      call.memory.resize(call.memory.bytes + sizeOfRows(rows));
      for (const row of rows) call.rows.push(row);
    } catch (error) {
      call.refusal = error;
      dropRows(call);
    }
  }

  /** Ends a statement by killing the process. The other running statements are restarted. */
  #end(id: number): void {
    const call = this.#running.get(id);
    this.#running.delete(id);
    call?.reject(this.#errorOf({ slug: "query-too-long", message: "" }));
    const others = [...this.#running.values()];
    this.#running.clear();
    for (const other of others) {
      other.timer?.cancel();
      dropRows(other);
    }
    this.#waiting.unshift(...others);
    this.#kill();
    this.#pump();
  }

  #onProcessLost(why: string): void {
    this.#kill();
    const calls = [...this.#running.values()];
    this.#running.clear();
    if (!this.#stopped) this.#env.log.warn("queries.process-ended", { why });
    for (const { timer, reject } of calls) {
      timer?.cancel();
      if (this.#stopped) reject(new InputError("no-queries", why));
      else reject(new InputError("too-heavy", `the query process had to be ended (${why}): narrow the query`));
    }
    this.#pump();
  }

  #kill(): void {
    const child = this.#child;
    this.#child = null;
    this.#isUp = false;
    child?.kill("SIGKILL");
    for (const kept of this.#kept.values()) kept.release();
  }
}

function dropRows({ rows, memory }: Call): void {
  rows.length = 0;
  memory.release();
}
