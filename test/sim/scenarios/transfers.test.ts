import { describe, expect, it } from "vitest";
import type { Rng } from "../../../src/kernel/rng.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { seedsFor } from "../../seed.ts";
import { SimCluster } from "../cluster.ts";
import type { ClientResponse } from "../http.ts";

const ACCOUNTS = Array.from({ length: 8 }, (_, i) => `account${i}`);
const GETS = ACCOUNTS.map((key) => ({ action: "get", bucket: "b", key }));

interface Results {
  readonly results: readonly { readonly status: number; readonly value?: number }[];
}

/** What moves from one account to another is always somewhere: whoever asks for all of them gets the same sum. */
class Bank {
  readonly cluster: SimCluster;
  readonly #rng: Rng;
  /** Sums that were read and are wrong. */
  readonly wrong: string[] = [];
  /** What each account has in the end. */
  readonly balances = new Map(ACCOUNTS.map((key) => [key, 0]));
  reads = 0;
  transfers = 0;
  readonly #isRepeated: boolean;

  /** @param isRepeated each transfer is asked for until a node answers, now and then two nodes at once; else once */
  constructor(cluster: SimCluster, seed: number, isRepeated: boolean) {
    this.#isRepeated = isRepeated;
    this.cluster = cluster;
    this.#rng = seededRng(seed);
  }

  #post(node: string, path: string, items: readonly object[], name?: string): Promise<ClientResponse> {
    const headers = { "content-type": "application/json", ...(name !== undefined && { "idempotency-key": name }) };
    return this.cluster.request(node, { method: "POST", path, headers, body: JSON.stringify({ items }) }, LATE);
  }

  async transfer(name: string): Promise<void> {
    const count = 2 + this.#rng.below(3);
    const from = this.#rng.below(ACCOUNTS.length);
    const moves = Array.from({ length: count }, (_, i) => ({
      key: ACCOUNTS[(from + i) % ACCOUNTS.length] as string,
      by: i === 0 ? 1 - count : 1,
    }));
    const items = moves.map(({ key, by }) => ({ action: "ops", bucket: "b", key, ops: [{ op: "increment", by }] }));
    const isTwice = this.#isRepeated && this.#rng.below(4) === 0;
    for (let tries = this.#isRepeated ? 30 : 1; tries > 0; tries--) {
      const at = this.#rng.below(3);
      const nodes = [at, ...(isTwice ? [(at + 1) % 3] : [])].map((i) => this.cluster.names[i] as string);
      const sent = nodes.map((node) => this.#post(node, "/v1/batch?atomic", items, name).catch(() => null));
      if ((await Promise.all(sent)).some((response) => response?.status === 200)) {
        this.transfers += 1;
        for (const { key, by } of moves) this.balances.set(key, (this.balances.get(key) ?? 0) + by);
        return;
      }
      await this.cluster.kernel.sleep(200);
    }
  }

  async read(node: string): Promise<readonly number[]> {
    const response = await this.#post(node, "/v1/batch", GETS).catch(() => null);
    if (response?.status !== 200) return [];
    const { results } = (await response.json().catch(() => ({ results: [] }))) as Results;
    if (results.length === 0 || results.some(({ status }) => status !== 200 && status !== 404)) return [];
    const values = results.map(({ value = 0 }) => value);
    this.reads += 1;
    if (values.reduce((sum, value) => sum + value, 0) !== 0)
      this.wrong.push(`${node} at ${Math.round(this.cluster.kernel.nowMs)} ms: ${values}`);
    return values;
  }
}

const LATE = { timeoutMs: 2_000 };

describe("transfers between records in different partitions", () => {
  // The test checks that these seeds complete enough transfers and reads.
  const REGRESSION_SEEDS = [1, 4];
  const seeds = seedsFor("transfers", { regression: REGRESSION_SEEDS, gate: 2, all: 2 });

  it.each(seeds.map((seed) => ({ seed, historyMs: seed % 2 === 1 ? 24 * 3_600_000 : 1_500 })))(
    "never show by half, and count once, over cuts and crashes (seed $seed, history $historyMs ms)",
    async ({ seed, historyMs }) => {
      const cluster = new SimCluster({
        seed,
        config: (config) => ({ ...config, replication: { ...config.replication, historyMs } }),
      });
      // What was taken twice, and meets by copies, is taken back record by record.
      const isRepeated = historyMs > 60_000;
      const bank = new Bank(cluster, seed, isRepeated);
      await cluster.kernel.run(async () => {
        await cluster.startAll();
        await cluster.converged();
        let busy = true;
        const reading = cluster.names.map(async (node) => {
          for (; busy; await cluster.kernel.sleep(17)) await bank.read(node);
        });
        const writing = [0, 1, 2].map(async (client) => {
          for (let i = 0; i < 60; i++) {
            await bank.transfer(`${client}-${i}`);
            await cluster.kernel.sleep(90);
          }
        });
        for (const name of ["us", "ap", "eu"]) {
          await cluster.kernel.sleep(600);
          cluster.cutRegion(name);
          await cluster.kernel.sleep(3_000);
          cluster.crash(name === "us" ? "eu" : name);
          await cluster.kernel.sleep(500);
          cluster.heal();
          await cluster.startAll();
        }
        await Promise.all(writing);
        await cluster.converged();
        busy = false;
        await Promise.all(reading);
        for (const node of cluster.names) {
          const values = await bank.read(node);
          expect(values).toHaveLength(ACCOUNTS.length);
          if (isRepeated) expect(values).toEqual([...bank.balances.values()]);
        }
      });
      expect(bank.wrong).toEqual([]);
      if (!REGRESSION_SEEDS.includes(seed)) return;
      expect(bank.transfers).toBeGreaterThanOrEqual(isRepeated ? 180 : 100);
      expect(bank.reads).toBeGreaterThan(500);
    },
  );
});
