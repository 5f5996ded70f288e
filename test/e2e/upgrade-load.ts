import { join } from "node:path";
import sqlite3 from "sqlite3";
import { expect } from "vitest";
import type { Counter, connect, Options, Register, StarlingError } from "../../src/client/index.ts";
import type { Offline } from "../../src/client/offline/types.ts";
import { ANSWER_MS, until } from "./cluster.ts";
import { earlierClient } from "./earlier-release.ts";
import { pause } from "./faults.ts";
import { BUCKET, Ledger } from "./ledger.ts";

interface Records {
  readonly [value: `value/${string}`]: Register<string>;
  readonly [count: `count/${string}`]: Counter;
}

/** Between two rounds of one client. */
const PAUSE_MS = 1_500;

/** Applications that write, count and delete all the time with the client library, and note what was acknowledged. Each prefers another node. */
export class UpgradeLoad {
  readonly ledger = new Ledger();
  /** Requests that the client library gave up. */
  readonly failed: string[] = [];
  /** Writes that were acknowledged. */
  confirmed = 0;
  readonly #connect: typeof connect;
  readonly #rounds: number[];
  readonly #running: Promise<void>[];
  #isStopping = false;

  /** @param connectTo `connect` of the release whose library the applications use */
  constructor(urls: readonly string[], token: string, connectTo: typeof connect) {
    this.#connect = connectTo;
    this.#rounds = urls.map(() => 0);
    this.#running = urls.map((url, i) => this.#write(i, [url, ...urls.filter((other) => other !== url)], token));
  }

  async #write(client: number, nodes: readonly string[], token: string): Promise<void> {
    const bucket = this.#connect({ nodes, token, timeoutMs: ANSWER_MS }).bucket<Records>(BUCKET);
    for (let round = 0; !this.#isStopping; round++) {
      const key = `value/${client}-${round}` as const;
      try {
        await bucket.at(key).set(key);
        this.ledger.set(key, key);
        this.confirmed += 1;
        await bucket.at("count/all").edit((count) => count.increment());
        this.ledger.count("count/all", 1);
        this.confirmed += 1;
        if (round % 3 === 0) {
          await deleteOnceSeen(bucket.at(key));
          this.ledger.set(key, null);
          this.confirmed += 1;
        }
      } catch (error) {
        this.failed.push(`${key}: ${error}`);
      }
      this.#rounds[client] = round + 1;
      await pause(PAUSE_MS);
    }
  }

  /** Resolves once each client has made so many further rounds. */
  async rounds(count: number): Promise<void> {
    const wanted = this.#rounds.map((done) => done + count);
    await until("clients write", async () => this.#rounds.every((done, i) => done >= (wanted[i] ?? 0)), 30_000);
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#running);
  }
}

/** A delete removes what its node has seen, and the client may have changed to a node that the value has not reached yet. */
async function deleteOnceSeen(record: { delete(options: { onlyIf: "present" }): Promise<void> }): Promise<void> {
  const isDeleted = (): Promise<boolean> =>
    record.delete({ onlyIf: "present" }).then(
      () => true,
      (error: unknown) => {
        if ((error as StarlingError).status === 412) return false;
        throw error;
      },
    );
  await until("the record is deleted", isDeleted, 30_000);
}

/** A device that counts all the time with the offline library of an earlier release, whether or not its node runs. */
export class DeviceLoad {
  /** The increments that the device has stored. */
  edits = 0;
  readonly #device: Offline<{ sold: Counter }>;
  readonly #close: () => Promise<void>;
  readonly #running: Promise<void>;
  #isStopping = false;
  #stopped: Promise<readonly unknown[]> | undefined;

  /** @param options with a token whose label is `operator` */
  static async open(release: string, folder: string, options: Options, bucket: string): Promise<DeviceLoad> {
    const [client, offline, sqlite] = await Promise.all(
      ["index.ts", "offline/index.ts", "offline/sqlite/index.ts"].map((file) => import(earlierClient(release, file))),
    );
    const storage = await sqlite.openSqlite(new sqlite3.Database(join(folder, "device.db")));
    const device = await offline.openOffline(client.connect(options).bucket(bucket), { person: "operator", storage });
    return new DeviceLoad(device, () => storage.close());
  }

  private constructor(device: Offline<{ sold: Counter }>, close: () => Promise<void>) {
    this.#device = device;
    this.#close = close;
    this.#running = this.#count();
  }

  async #count(): Promise<void> {
    for (; !this.#isStopping; await pause(PAUSE_MS)) {
      await this.#device.at("sold").edit((sold) => sold.increment());
      this.edits += 1;
    }
  }

  /** Resolves once nodes have accepted the edits that are waiting now. */
  async synced(): Promise<void> {
    let hasArrived = false;
    const arriving = this.#device.arrived().finally(() => {
      hasArrived = true;
    });
    arriving.catch(() => {});
    const state = (): object => ({ hasArrived, status: this.#device.status, why: this.#device.why });
    await expect.poll(state, { timeout: 2 * ANSWER_MS }).toEqual(expect.objectContaining({ hasArrived: true }));
    await arriving;
  }

  /** Resolves with the edits that were refused, once all others have arrived. */
  stop(): Promise<readonly unknown[]> {
    this.#isStopping = true;
    this.#stopped ??= this.#running.then(async () => {
      await this.synced();
      const { refused } = this.#device;
      await this.#device.close();
      await this.#close();
      return refused;
    });
    return this.#stopped;
  }
}
