// The memory campaign: no use within the limits may end a node (docs/internals/testing.md, Memory).
//
// A round prepares the data of its loads, runs the loads at once, and then checks the idle nodes against the ledger.
// The same three nodes serve all rounds, so that whatever they leak adds up.

import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { Crowd, type Surroundings } from "./crowd.ts";
import { Datasets } from "./datasets.ts";
import { send } from "./http.ts";
import { type Address, Ledger } from "./ledger.ts";
import { Lifetime } from "./lifetime.ts";
import type { Session, Stage } from "./load.ts";
import type { Peaks } from "./memory-limit.ts";
import { killedAtLimit, NODE_NAMES, type Node, Nodes } from "./nodes.ts";
import { forEach, Operator } from "./operator.ts";
import { SILENCE_MS } from "./pace.ts";
import { type Draw, describeMix, type Mix, mixesOf, type PlanOptions } from "./plan.ts";
import { put, recordAt, remove } from "./records.ts";
import { Fingerprint, jsonValue, MIB, VALUE_BYTES_MAX } from "./values.ts";

export interface CampaignOptions extends PlanOptions {
  /** No round starts after this time, or after so many rounds. */
  readonly durationMs: number;
  readonly rounds: number;
  /** Earlier rounds are drawn, but don't run. */
  readonly firstRound: number;
  /** How long clients run. They stay up to three times as long while background work continues. */
  readonly roundMs: number;
  /** The size of each set of large records that a load reads or works on. */
  readonly datasetBytes: number;
  readonly mayUseCgroups: boolean;
  /** Gets the progress. */
  readonly print: (line: string) => void;
  readonly interrupted?: AbortSignal;
}

export interface Result {
  /** Empty if the campaign has passed. The first one is the likely cause of the others. */
  readonly failures: readonly string[];
  /** The failures with their round's mix, the seed, the kind of limit, and each node's peak. */
  readonly report: string;
  /** By load: how often its clients were served, or its background work was done. */
  readonly successes: ReadonlyMap<string, number>;
}

const FAILURES_SHOWN = 10;

export async function runCampaign(options: CampaignOptions): Promise<Result> {
  const nodes = await Nodes.make(options.profile, options.mayUseCgroups);
  try {
    return await new Campaign(nodes, options).run();
  } finally {
    await nodes.remove();
  }
}

class Campaign {
  readonly #nodes: Nodes;
  readonly #options: CampaignOptions;
  readonly #life = new Lifetime();
  readonly #ledger = new Ledger();
  readonly #operator: Operator;
  readonly #datasets: Datasets;
  readonly #failures = new Map<string, number>();
  readonly #successes = new Map<string, number>();
  #mix: Mix | undefined;
  #roundStartedMs = 0;
  #phase = "the start";

  constructor(nodes: Nodes, options: CampaignOptions) {
    const { seed, datasetBytes } = options;
    this.#nodes = nodes;
    this.#options = options;
    this.#operator = new Operator(nodes, this.#life);
    const parts = { nodes, operator: this.#operator, ledger: this.#ledger, rng: seededRng(seed), datasetBytes };
    this.#datasets = new Datasets(parts);
  }

  async run(): Promise<Result> {
    const { promise: isCutShort, resolve: cutShort } = Promise.withResolvers<string>();
    const { interrupted, print } = this.#options;
    this.#nodes.onEnded = cutShort;
    interrupted?.addEventListener("abort", () => cutShort("the campaign was interrupted"));
    if (interrupted?.aborted) cutShort("the campaign was interrupted");
    print(this.#title());
    const rounds = this.#runRounds().catch(async (error: Error) => {
      this.#fail(error.message);
      // A node's connections break before its end is reported.
      await this.#life.pause(1_000);
    });
    const cause = await Promise.race([isCutShort, rounds]);
    this.#life.end();
    const killed = NODE_NAMES.filter((name) => this.#nodes.limit.hasKilled(name)).map(killedAtLimit);
    const others = [...this.#failures].map(([message, count]) => (count > 1 ? `${message} (${count} times)` : message));
    const failures = [...new Set([...(typeof cause === "string" ? [cause] : []), ...killed, ...others])];
    return { failures, report: this.#report(failures), successes: this.#successes };
  }

  async #runRounds(): Promise<void> {
    const { durationMs, rounds, firstRound } = this.#options;
    await this.#nodes.startAll();
    await forEach(this.#nodes.all, (node) => this.#operator.ready(node));
    const endMs = performance.now() + durationMs;
    for (const mix of mixesOf(this.#options).drop(firstRound - 1)) {
      this.#mix = mix;
      this.#nodes.limit.resetRecentPeaks();
      await this.#runRound(mix);
      if (this.#failures.size > 0 || NODE_NAMES.some((name) => this.#nodes.limit.hasKilled(name))) return;
      if (performance.now() >= endMs || mix.round + 1 >= firstRound + rounds) break;
      this.#phase = "the deletion of large values";
      await forEach(this.#ledger.disposable(), (address) =>
        this.#operator.persist("deleting", this.#nodes.at(mix.round), (caller) =>
          remove(caller, this.#ledger, address),
        ),
      );
    }
    this.#phase = "the last check";
    const all = this.#ledger.all();
    await forEach([...all.entries()], ([i, address]) => this.#checkValue(this.#nodes.at(i), address));
    this.#options.print(`all ${all.length} keys of the ledger are as acknowledged`);
  }

  async #runRound(mix: Mix): Promise<void> {
    const { print } = this.#options;
    this.#roundStartedMs = Date.now();
    print([`round ${mix.round}`, ...describeMix(mix)].join("\n  "));

    this.#phase = "the preparation";
    const prepared = await this.#prepare(mix);
    await this.#checkChanges();

    this.#phase = "the load";
    await this.#runLoads(prepared);

    this.#phase = "the check";
    await forEach(this.#nodes.all, (node) => this.#checkRoom(node));
    await this.#checkChanges();
    this.#nodes.restart = undefined;
    print(`  took ${Math.round((Date.now() - this.#roundStartedMs) / 1000)} s; peaks: ${this.#peaks("recent")}`);
  }

  /** One load at a time, so that the preparation doesn't overload the nodes. */
  async #prepare(mix: Mix): Promise<Prepared> {
    if ([...mix.ofClients, ...mix.inBackground].some(({ isInHome }) => isInHome)) await this.#nodes.needHome();
    const { clients, jobs }: Prepared = { clients: [], jobs: [] };
    for (const draw of mix.ofClients) {
      const crowd = new Crowd(draw);
      const stage = this.#stageOf(mix, draw, crowd.size);
      const session = await draw.load.prepare(stage);
      clients.push({ name: draw.name, crowd, session, rng: stage.rng });
    }
    for (const draw of mix.inBackground)
      jobs.push({ name: draw.name, run: await draw.load.prepare(this.#stageOf(mix, draw, 0)) });
    return { clients, jobs };
  }

  async #runLoads({ clients, jobs }: Prepared): Promise<void> {
    const { roundMs, print } = this.#options;
    const [round, grace] = [new Lifetime(this.#life), new Lifetime(this.#life)];
    const surroundings = { nodes: this.#nodes, round, grace, onFailure: (message: string) => this.#fail(message) };
    const count = (name: string, successes: number): void => {
      this.#successes.set(name, successes + (this.#successes.get(name) ?? 0));
    };
    const startedMs = performance.now();
    const crowds = Promise.all(clients.map(({ crowd, session, rng }) => crowd.run(session, rng, surroundings)));
    const work = Promise.all(
      jobs.map(async ({ name, run }) => {
        await round.pause(roundMs / 4);
        await run(round);
        count(name, 1);
        print(`  = ${name}: done after ${Math.round((performance.now() - startedMs) / 1000)} s`);
      }),
    );
    await Promise.race([Promise.all([work, round.pause(roundMs)]), round.pause(3 * roundMs)]);
    round.end();
    await Promise.race([crowds, grace.pause(roundMs / 2)]);
    grace.end();
    await Promise.all([crowds, work]);
    for (const load of clients) {
      print(`  = ${load.crowd}`);
      if (load.crowd.served === 0) await this.#serveAlone(load, surroundings);
      count(load.name, load.crowd.served);
    }
  }

  /** Overload may keep all clients of a load waiting. But a load that the idle nodes refuse has tested nothing. */
  async #serveAlone({ name, crowd, session, rng }: PreparedClients, surroundings: Surroundings): Promise<void> {
    const round = new Lifetime(this.#life);
    void round.pause(SILENCE_MS).then(() => round.end());
    await crowd.runUntilServed(session, rng, { ...surroundings, round, grace: round });
    round.end();
    if (crowd.served === 0) this.#fail(`${name}: no client was served, even without other loads`);
  }

  #stageOf({ round, restartable }: Mix, { name, bytes, isInHome, seed }: Draw<unknown>, clients: number): Stage {
    const [nodes, rng] = [this.#nodes, seededRng(seed)];
    return {
      id: `${name}-${round}`,
      bytes,
      isInHome,
      clients,
      node: nodes.at(restartable + 1 + rng.below(nodes.all.length - 1)),
      restartable: nodes.at(restartable),
      rng,
      nodes,
      operator: this.#operator,
      ledger: this.#ledger,
      datasets: this.#datasets,
    };
  }

  /** A node that refuses everything would survive, too. Once the clients have left, it must accept the largest value. */
  async #checkRoom(node: Node): Promise<void> {
    const { valueBytesMax = VALUE_BYTES_MAX } = this.#options;
    const round = this.#mix?.round ?? 0;
    const value = jsonValue(seededRng(round), Math.min(VALUE_BYTES_MAX, valueBytesMax));
    const record = recordAt("records", `largest-${round}/${node.name}`);
    await this.#operator.persist("writing after the load", node, (caller) => put(caller, this.#ledger, record, value));
  }

  /** Waits until the nodes have converged, and reads each newly written key at each of them. */
  async #checkChanges(): Promise<void> {
    await this.#nodes.converged();
    const changed = this.#ledger.takeChanged();
    await Promise.all(this.#nodes.all.map((node) => forEach(changed, (address) => this.#checkValue(node, address), 2)));
  }

  async #checkValue(node: Node, address: Address): Promise<void> {
    const found = await this.#operator.persist(`reading ${address.path}`, node, async (caller) => {
      const fingerprint = new Fingerprint();
      const { status } = await send(caller, {
        ...address,
        mayBeAbsent: true,
        onData: (piece) => fingerprint.add(piece),
      });
      return status === 404 ? null : fingerprint;
    });
    const mismatch = this.#ledger.mismatch(address, found);
    if (mismatch) this.#fail(`at ${node.name}, ${mismatch}`);
  }

  #fail(message: string): void {
    if (!this.#life.isOver) this.#failures.set(message, 1 + (this.#failures.get(message) ?? 0));
  }

  #peaks(period: keyof Peaks): string {
    return NODE_NAMES.map((name) => `${name} ${Math.round(this.#nodes.limit.peaksOf(name)[period] / MIB)} MiB`).join(
      ", ",
    );
  }

  #title(): string {
    const { seed, profile } = this.#options;
    return `seed ${seed}; each node is held to ${profile} MiB by ${this.#nodes.limit.method}`;
  }

  #report(failures: readonly string[]): string {
    const summary = [this.#title(), `peaks of anonymous memory: ${this.#peaks("ever")}`];
    if (failures.length === 0) return ["passed", ...summary].join("\n");
    const complaints = NODE_NAMES.flatMap((name) =>
      this.#nodes.complaintsOf(name, this.#roundStartedMs).map((line) => `log of ${name}: ${line.slice(0, 400)}`),
    );
    return [
      `FAILED: ${failures[0]}`,
      `during ${this.#phase}${this.#mix ? ` of round ${this.#mix.round}` : ""}; its peaks: ${this.#peaks("recent")}`,
      ...(this.#mix ? describeMix(this.#mix) : []).map((line) => `  ${line}`),
      ...summary,
      ...failures.slice(1, FAILURES_SHOWN).map((failure) => `also: ${failure}`),
      ...complaints,
      `the nodes' logs are in ${this.#nodes.saveLogs()}`,
    ].join("\n");
  }
}

interface PreparedClients {
  readonly name: string;
  readonly crowd: Crowd;
  readonly session: Session;
  readonly rng: Rng;
}

interface Prepared {
  readonly clients: PreparedClients[];
  readonly jobs: { name: string; run: (round: Lifetime) => Promise<void> }[];
}
