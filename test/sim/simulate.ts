import { PROFILES } from "../../gossip/index.ts";
// Loaded before virtual time begins: nodes load it when they first need it.
import "../../src/replica/documents/yjs.ts";
import { Tokens } from "../../src/db/tokens/tokens.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { BACKUPS } from "./backups.ts";
import type { ExcuseCounts } from "./checkers/excuses.ts";
import type { History, Violation } from "./checkers/history.ts";
import { Violations } from "./checkers/history.ts";
import { Observer } from "./checkers/observer.ts";
import { Client } from "./client.ts";
import { SimCluster } from "./cluster.ts";
import { PROMISED } from "./customer.ts";
import { Customers } from "./customers.ts";
import { acceptLosses } from "./emptied.ts";
import { Trouble } from "./faults.ts";
import { HomeWatch, haveTheirCopies } from "./home-watch.ts";
import { founded, newestState, setHome } from "./homes.ts";
import { SEGMENT_MS_MAX } from "./links.ts";
import { recoverIfNeeded } from "./lost-quorum.ts";
import { CALM_RAFT, SUCCESSOR } from "./move-plan.ts";
import { MoveWatch } from "./move-watch.ts";
import { Operator } from "./operator.ts";
import { type Age, age } from "./past-runs.ts";
import type { Plan, PlanOptions } from "./plan.ts";
import { drawPlan } from "./plan.ts";
import { Replicas, type SimReplica } from "./replicas.ts";
import { type RestOptions, untilAtRest } from "./rest.ts";
import { RunTables } from "./run-tables.ts";
import { SessionLines } from "./session-lines.ts";
import { commandOf } from "./shrink.ts";
import { type ProofCounts, StabilityWatch } from "./stability-watch.ts";
import { Tally } from "./tally.ts";
import type { TraceEvent } from "./trace.ts";
import { Verdict } from "./verdict.ts";
import { BUCKET } from "./workload.ts";

export interface SimResult {
  readonly seed: number;
  readonly ok: boolean;
  readonly traceHash: string;
  readonly events: number;
  readonly virtualMs: number;
  /** Requests of clients. */
  readonly operations: number;
  /** Moves of the clients' bucket that have finished. */
  readonly moves: number;
  readonly proofs: ProofCounts;
  readonly violations: readonly Violation[];
  /** How many lost writes have excused a result, by the kind of the result. */
  readonly excuses: ExcuseCounts;
  /** For people: what was broken, how to replay it, the last events per node. */
  readonly report: () => string;
  readonly plan: Plan;
}

/** All nodes must be up, equal and quiet within this time after faults ended, and what it takes to notice a dead link
 *  and to pull what was missing in two rounds. */
const SETTLE_MS = 60_000;
/** Unless segments are lost, those that a cut has held up arrive within this time after it. */
const HEALED_MS = 1_200;
const BACKUP_MS = 5_000;
const SMALL_COPIES = { partBytes: 2_000, answerBytes: 300, stepBytes: 400 };
/** Each answer takes a round trip: a record of megabytes must not take thousands. */
const ANSWERS_PER_ROW = 10;
/** The tally leaves receipts of some 50 bytes in one leaf, for each second two. In a long run they must not take hundreds of answers
 *  either, or a node that was away is still behind when all has to be equal. */
const RUN_MS_PER_BYTE = 500;

function smallCopies({ near, busyMs }: Plan): typeof SMALL_COPIES {
  const enough = [(near?.rowBytes ?? 0) / ANSWERS_PER_ROW, busyMs / RUN_MS_PER_BYTE];
  return { ...SMALL_COPIES, answerBytes: Math.ceil(Math.max(SMALL_COPIES.answerBytes, ...enough)) };
}

/** A tenth of the runs are of former members. In half of the seeds, one node has never received some entries of earlier runs, and in a
 *  third the disks are as an earlier release left them. */
function pastOf({ seed, pastRuns, nodes }: Plan): Age {
  const behind = seed % 2 === 0 ? nodes[seed % nodes.length]?.name : undefined;
  return { runs: pastRuns, former: Math.floor(pastRuns / 10), behind, isUnpacked: seed % 3 === 0 };
}

/** One seed: a cluster, clients and faults as it draws them, then all checks. Never rejects. */
export async function simulate(options: PlanOptions, onEvent?: (event: TraceEvent) => void): Promise<SimResult> {
  const run = new Run(drawPlan(options), onEvent);
  await run.go();
  return run.result(options);
}

class Run {
  readonly #plan: Plan;
  readonly #violations = new Violations();
  readonly #history: History = { writes: [], reads: [] };
  readonly #cluster: SimCluster;
  readonly #replicas: Replicas;
  readonly #watch: HomeWatch | null;
  readonly #observers: ReadonlyMap<SimReplica, Observer>;
  readonly #tally: Tally;
  readonly #tables: RunTables;
  readonly #customers: Customers;
  readonly #moves: MoveWatch;
  readonly #operator: Operator | null;
  readonly #verdict: Verdict;
  readonly #stability: StabilityWatch;
  readonly #lines = new SessionLines(() =>
    this.#replicas.all.flatMap(({ ledger }) => [...ledger.written.values()].map(({ entry }) => entry.actor)),
  );

  constructor(plan: Plan, onEvent: ((event: TraceEvent) => void) | undefined) {
    this.#plan = plan;
    const hasBackups = plan.promises.includes("backups");
    this.#replicas = new Replicas(() => this.#cluster, this.#violations, plan);
    const { ledger } = this.#replicas.everywhere;
    const watch = plan.home && new HomeWatch(this.#replicas, this.#violations, () => this.#cluster.kernel.nowMs);
    this.#watch = watch;
    this.#cluster = new SimCluster({
      seed: plan.seed,
      nodes: plan.nodes,
      secured: plan.isSecured,
      observer: ledger,
      ...(plan.moves && { raft: CALM_RAFT }),
      ...(watch && { observerOf: (folder) => watch.observerOf(folder), onLog: (line) => watch.logged(line) }),
      tables: (name) => this.#tables.of(name),
      tuning: () => ({
        layout: plan.layout,
        heartbeatMs: plan.pace.heartbeatMs,
        // With the usual sizes all that a small cluster has is adopted in one step.
        ...(plan.seed % 2 === 1 && { snapshotSizes: smallCopies(plan) }),
      }),
      config: (config) => ({
        ...config,
        ...(hasBackups && { settings: { ...config.settings, "backup.to": BACKUPS, "backup.every": BACKUP_MS } }),
        gossip: { ...config.gossip, profile: PROFILES[plan.pace.gossip] },
        replication: { ...config.replication, syncIntervalMs: plan.pace.syncIntervalMs, historyMs: plan.historyMs },
        limits: { ...config.limits, ...plan.near, queuedWrites: plan.queuedWrites, cacheBytes: plan.cacheBytes },
      }),
    });
    this.#violations.onAdd = ({ invariant, text }) => this.#cluster.kernel.note("violation", `${invariant}: ${text}`);
    this.#moves = new MoveWatch(this.#replicas, this.#violations, () => this.#cluster.kernel.nowMs);
    this.#operator = plan.moves && new Operator(this.#cluster, this.#moves, plan.moves, seededRng(plan.seed + 0x09e7));
    this.#cluster.onNodeStarted = (_, running) => {
      if (plan.moves) this.#moves.started(running.plane);
    };
    watch?.attach(this.#cluster);
    if (onEvent) this.#cluster.kernel.onEvent = onEvent;
    this.#tally = new Tally(this.#cluster, seededRng(plan.seed + 0x7a11), (plan.moves ? 1 : 5) * plan.pace.heartbeatMs);
    this.#tables = new RunTables(
      this.#cluster,
      this.#replicas,
      seededRng(plan.seed + 0x7ab1e),
      plan.promises.length > 0,
    );
    this.#customers = new Customers(this.#cluster, plan, this.#replicas, 5 * plan.pace.heartbeatMs);
    this.#tables.onShown = (node, rows) => {
      // Who copies refuses SQL. What is damaged is as it was before, and told so.
      const isReadable = this.#cluster.member(node).running?.replica.readiness.check(true).ready;
      if (isReadable && !this.#replicas.isInHome(PROMISED) && ledger.disk(node).damaged.size === 0)
        this.#customers.sawTable(node, rows);
    };
    const [cluster, replicas, history, violations] = [this.#cluster, this.#replicas, this.#history, this.#violations];
    const judged = { keys: plan.keys, stays: this.#moves.stays, tally: this.#tally, tables: this.#tables };
    this.#verdict = new Verdict({ cluster, replicas, history, violations, ...judged });
    this.#stability = new StabilityWatch(cluster, replicas, violations);
    // Beside queued writes: per peer 32 frames under way and a few requests, and the node's own work.
    const queueDepth = plan.queuedWrites + 40 * plan.nodes.length;
    const bounds = { queueDepth, earlyEntries: 64 * 1_024 };
    this.#observers = new Map(
      this.#replicas.all.map((one) => [one, new Observer(one.ledger, this.#violations, bounds)]),
    );
  }

  async go(): Promise<void> {
    const unwatch = this.#lines.watch(() =>
      this.#replicas.all.flatMap((one) => [...this.#cluster.members.keys()].flatMap((name) => one.at(name) ?? [])),
    );
    try {
      await this.#cluster.kernel.run(() => this.#body());
    } catch (error) {
      this.#violations.add("runs to its end", error instanceof Error ? error.message : String(error));
    }
    unwatch();
    this.#verdict.checkHistory();
  }

  async #body(): Promise<void> {
    const { kernel } = this.#cluster;
    const rng = seededRng(this.#plan.seed + 0x5eed);
    const trouble = new Trouble(this.#cluster, this.#replicas, rng.fork());
    trouble.prepare(this.#plan);
    this.#cluster.onNodeFailed = (name, reason) => {
      if (!trouble.mayStop(name)) this.#violations.add("nodes go on", `${name} stopped by itself: ${reason}`);
      void trouble.revive(name);
    };
    const { home, pastRuns } = this.#plan;
    await (home || pastRuns > 0 ? founded(this.#cluster) : this.#cluster.startAll());
    for (const [name, settings] of this.#replicas.homes)
      if (name !== SUCCESSOR) await setHome(this.#cluster, name, settings);
    if (pastRuns > 0) await age(this.#cluster, pastOf(this.#plan));
    const token = this.#plan.isSecured ? await this.#makeToken() : null;
    await this.#customers.prepare(kernel.nowMs);
    void this.#stability.run(this.#plan.pace.heartbeatMs);
    trouble.start(this.#plan);
    const untilMs = kernel.nowMs + this.#plan.busyMs;
    this.#customers.start(untilMs);
    this.#operator?.start(trouble, untilMs);
    if (this.#plan.moves?.hasTables ?? true) void this.#tables.declare(this.#plan.busyMs / 2);
    let busy = this.#plan.clients.length + 1;
    void this.#tally.run(untilMs).then(() => busy--);
    for (const client of this.#clients(rng, token)) void client.run(untilMs).then(() => busy--);
    while (busy > 0) {
      await kernel.sleep(this.#plan.observeEveryMs);
      this.#observe();
    }
    await trouble.end();
    const operator = acceptLosses(this.#cluster);
    await this.#settle(trouble).finally(() => operator.stop());
  }

  /** For all clients: with the rights that they need, and no more. */
  async #makeToken(): Promise<string> {
    const body = JSON.stringify({ roles: ["writer"], label: "client" });
    const headers = { "content-type": "application/json" };
    const request = { method: "POST", path: "/v1/tokens", headers, body };
    for (;;) {
      const response = await this.#cluster.request(this.#cluster.names[0] ?? "", request, { timeoutMs: 10_000 });
      if (response.ok) return ((await response.json()) as { secret: string }).secret;
      await this.#cluster.kernel.sleep(500); // nobody leads yet
    }
  }

  #clients(rng: ReturnType<typeof seededRng>, token: string | null): Client[] {
    const cluster = this.#cluster;
    const { keys, hours } = this.#plan;
    const config = cluster.config(cluster.names[0] ?? "");
    const parts = { sha256: cluster.sha256, salt: config.cluster.salt, clusterId: config.cluster.id };
    const tokens = this.#replicas.all.map(({ shard }) => new Tokens({ ...parts, shard }));
    const tokensOf = (firstShard: number): Tokens => tokens[firstShard] as Tokens;
    return this.#plan.clients.map(
      ({ home, habits }, i) =>
        new Client({
          name: `c${i}`,
          cluster,
          history: this.#history,
          tokensOf,
          isOld: this.#plan.pastRuns > 0,
          lines: this.#lines,
          isInHome: this.#plan.home !== null,
          keys,
          rng: rng.fork(),
          home,
          habits,
          hours,
          token,
        }),
    );
  }

  #observe(): void {
    for (const [replica, observer] of this.#observers)
      for (const name of this.#cluster.members.keys()) {
        const status = replica.at(name)?.status();
        // While a copy is adopted, the sums change a moment before their commit begins.
        if (status && !replica.image(name)?.staged.size) observer.look(name, status);
      }
  }

  /** A write that its client gave up may still be on its way, as long as the worst of segments: it is not for the end to
   *  overtake it. */
  async #lateRequests(): Promise<void> {
    const { kernel } = this.#cluster;
    const sentMs = this.#history.writes.filter(({ outcome }) => outcome === "unknown").map((write) => write.sentMs);
    const restMs = Math.max(0, ...sentMs.map((ms) => ms + SEGMENT_MS_MAX - kernel.nowMs));
    const { moves, faults } = this.#plan;
    if (restMs > 0) await kernel.sleep(moves && !faults.has("noise") ? Math.min(restMs, HEALED_MS) : restMs);
  }

  /** Faults are over: everything must come to rest. */
  async #settle(trouble: Trouble): Promise<void> {
    const { names, kernel } = this.#cluster;
    for (const name of names) if (!this.#cluster.isAlive(name)) this.#cluster.start(name);
    await this.#lateRequests();
    await trouble.undo(this.#settleMs());
    await this.#tally.end(kernel.nowMs + this.#settleMs());
    await this.#customers.end(kernel.nowMs + this.#settleMs());
    try {
      await this.#operator?.end(3 * this.#settleMs());
      await this.#customers.quiet();
      await this.#rest({ isDataOnly: true });
      if (this.#plan.home) await recoverIfNeeded(this.#cluster);
      await this.#rest();
    } catch (error) {
      this.#violations.add("convergence", error instanceof Error ? error.message : String(error));
      return;
    }
    for (const replica of this.#replicas.living) await this.#checkLogs(replica);
    await this.#tables.end();
    // An idle SQL table checks only every five seconds whether its node's clock was set back.
    await this.#rest({
      timersMs: (this.#plan.moves ? 200 : 1_000) + (this.#plan.faults.has("wrong-clock") ? 5_000 : 0),
    });
    this.#observe();
    for (const replica of this.#replicas.living) await this.#verdict.checkFinals(replica, this.#settleMs());
    await this.#customers.check(this.#violations);
    this.#verdict.checkJournals();
    await this.#watch?.searchFiles(this.#cluster);
  }

  async #rest(options: RestOptions = {}): Promise<void> {
    const isOfHome = this.#plan.home !== null && !options.isDataOnly;
    const withinMs = (isOfHome ? 3 : 2) * this.#settleMs();
    if (isOfHome) await this.#operator?.end(withinMs);
    const mayHold = (): number => this.#replicas.everywhere.ledger.orphans();
    await untilAtRest(this.#cluster, { withinMs, mayHold, also: () => this.#whyNotAtHome(), ...options }).catch(
      (error: Error) => {
        if (!isOfHome) throw error;
        const holders = JSON.stringify([...newestState(this.#cluster).homes.values()].map(({ holders }) => holders));
        throw new Error(`${error.message}; ${holders}`);
      },
    );
  }

  #whyNotAtHome(): string | null {
    if (!this.#plan.home) return null;
    if (!haveTheirCopies(this.#cluster)) return "copies are not as asked";
    return this.#plan.moves && this.#replicas.whyStrays(BUCKET);
  }

  #settleMs(): number {
    const { heartbeatMs, syncIntervalMs } = this.#plan.pace;
    return SETTLE_MS + 6 * heartbeatMs + 3 * syncIntervalMs;
  }

  /** With a short history, all logs must become empty; unless something is lost that they wait for. */
  async #checkLogs(replica: SimReplica): Promise<void> {
    const { ledger } = replica;
    const { historyMs, faults } = this.#plan;
    // What came while a clock was ahead is kept until that time has come.
    if (faults.has("wrong-clock")) return;
    if (historyMs > 60_000) return;
    const records = (): number[] => replica.nodes.map((name) => ledger.disk(name).log.size);
    const lost = [...ledger.written.values()].find((write) => write.lost);
    if (records().some((count) => count > 0) && this.#violations.excuses.forLost("log-not-cut", lost)) return;
    try {
      await this.#cluster.until(
        () => records().every((count) => count === 0),
        historyMs + this.#settleMs(),
        "logs are cut",
      );
    } catch {
      this.#violations.add("logs can be cut", `records left in ${replica.shard.name}: ${records()}`);
    }
  }

  result(options: PlanOptions): SimResult {
    const { kernel } = this.#cluster;
    const { list, count } = this.#violations;
    return {
      seed: this.#plan.seed,
      ok: count === 0,
      traceHash: kernel.traceHash(),
      events: kernel.events,
      virtualMs: Math.round(kernel.nowMs),
      operations: this.#history.writes.length + this.#history.reads.length,
      moves: this.#moves.finished,
      proofs: this.#stability.counts,
      violations: list,
      excuses: this.#violations.excuses.counts,
      report: () => this.#report(options, list, count),
      plan: this.#plan,
    };
  }

  #report(options: PlanOptions, list: readonly Violation[], count: number): string {
    const { seed, nodes, faults, historyMs, pace, home, moves } = this.#plan;
    return [
      `seed ${seed}: ${count} violations; replay with: ${commandOf(options)} --trace`,
      `${nodes.length} nodes, history ${historyMs} ms, sync every ${pace.syncIntervalMs} ms, faults ${[...faults.keys()].join(", ") || "none"}`,
      ...(home ? [`home: ${JSON.stringify(home)}`] : []),
      ...(moves ? [`moves among ${moves.among.join(", ")}: ${JSON.stringify(this.#moves.stays)}`] : []),
      ...list.map(({ invariant, text }) => `- ${invariant}: ${text}`),
      ...this.#violations.excuses.lines,
      this.#cluster.kernel.report(undefined, "the end"),
    ].join("\n");
  }
}
