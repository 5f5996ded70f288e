// The cluster as a test sees it.

import { changeRules, type NetworkRules, withCuts } from "../cli/demo/dev-network.ts";
import type { DevPlan } from "../cli/demo/dev-plan.ts";
import { TrialIssuer } from "../cli/demo/trial-issuer.ts";
import { NodeClient } from "../cli/framework/http-client.ts";
import type { Configuration } from "../client/app/configuration.ts";
import type { DeclaredBucket } from "../client/codec.ts";
import { connect, type Starling } from "../client/index.ts";
import { makeTurns } from "../client/offline/turns.ts";
import { Device, type Owner, REQUEST_MS } from "./device.ts";
import { checkOptions, checkRegion, configurationOf, isObject, REGIONS } from "./options.ts";
import { Processes } from "./processes.ts";
import type { Started } from "./supervisor.ts";
import { until, untilSynced, whyLoading } from "./synced.ts";
import type {
  ApplyOptions,
  Declared,
  DeviceOptions,
  Region,
  SyncedOptions,
  TestCluster,
  TestUser,
  UserOptions,
} from "./types.ts";

const SYNCED_MS = 30_000;
/** Timers overflow beyond this. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;

export class Cluster implements TestCluster {
  readonly urls: Readonly<Record<Region, string>>;
  readonly issuerUrl: string;
  readonly admin: Starling;
  readonly #processes: Processes;
  readonly #plan: DevPlan;
  /** Has the keys of the issuer that the supervisor serves, because it has the same seed. */
  readonly #issuer: TrialIssuer;
  readonly #users: Owner[] = [];
  readonly #devices: Device[] = [];
  /** Each change of the network's rules or of the configuration builds on the one before. */
  readonly #inTurn = makeTurns();
  #stopping: Promise<void> | undefined;

  static async start(app: Declared | Configuration): Promise<Cluster> {
    const configuration = configurationOf(app);
    const processes = new Processes();
    try {
      const cluster = new Cluster(processes, await processes.started);
      await cluster.apply(configuration);
      return cluster;
    } catch (error) {
      await processes.stop();
      throw error;
    }
  }

  private constructor(processes: Processes, { plan, issuerUrl }: Started) {
    this.#processes = processes;
    this.urls = Object.fromEntries(plan.nodes.map(({ id, url }) => [id, url])) as Record<Region, string>;
    this.issuerUrl = issuerUrl;
    this.#plan = plan;
    this.#issuer = new TrialIssuer(issuerUrl, plan.salt, Date.now);
    this.admin = connect({ nodes: [this.urls.eu], timeoutMs: REQUEST_MS });
  }

  async user(name: string, options: UserOptions = {}): Promise<TestUser> {
    this.#checkRunning();
    if (typeof name !== "string" || name === "") throw new TypeError('a user needs a name, as in user("ada")');
    checkOptions("user", options, ["region", "claims"]);
    const { region = "eu", claims = {} } = options;
    checkRegion(region);
    if (!isObject(claims) || "sub" in claims)
      throw new TypeError("claims must be an object without sub, which is the user's name");
    const owner: Owner = { name, url: this.urls[region], token: () => this.#issuer.token(name, claims) };
    const client = connect({ nodes: [owner.url], token: owner.token, timeoutMs: REQUEST_MS });
    await (await client.send({ method: "GET", path: "/v1/login" })).arrayBuffer();
    this.#users.push(owner);
    let count = 0;
    const device = (bucket: DeclaredBucket | string, given: DeviceOptions = {}): Promise<unknown> =>
      this.#openDevice(() => new Device(`device ${++count} of ${name} at ${region}`, owner, bucket, given));
    return { name, region, client, device: device as TestUser["device"] };
  }

  async partition(region: Region, other?: Region, ...more: unknown[]): Promise<void> {
    checkRegion(region);
    if (other !== undefined) checkRegion(other);
    if (other === region || more.length > 0) throw new TypeError("partition takes one region, or two different ones");
    const others = other === undefined ? REGIONS.filter((one) => one !== region) : [other];
    const pairs = others.map((one) => [region, one] as const);
    await this.#changeNetwork((rules) => withCuts(rules, pairs));
  }

  async heal(...more: unknown[]): Promise<void> {
    if (typeof more[0] === "string") throw new TypeError("heal takes no region: it ends all partitions");
    await this.#changeNetwork((rules) => ({ ...rules, cut: [] }));
  }

  async synced(options: SyncedOptions = {}): Promise<void> {
    checkOptions("synced", options, ["timeoutMs"]);
    const { timeoutMs = SYNCED_MS } = options;
    if (typeof timeoutMs !== "number" || !(timeoutMs > 0 && timeoutMs <= TIMEOUT_MS_MAX))
      throw new TypeError(`timeoutMs must be a number from 1 to ${TIMEOUT_MS_MAX}`);
    const checkRunning = (): void => this.#checkRunning();
    await untilSynced({ plan: this.#plan, users: this.#users, devices: this.#devices, checkRunning }, timeoutMs);
  }

  async apply(app: Declared | Configuration, options: ApplyOptions = {}): Promise<void> {
    checkOptions("apply", options, ["allowBreaking"]);
    const request = { configuration: configurationOf(app), allowBreaking: options.allowBreaking === true };
    await this.#inTurn(() => {
      this.#checkRunning();
      return this.#processes.apply(request);
    });
  }

  stop(): Promise<void> {
    this.#stopping ??= Promise.all(this.#devices.map((device) => device.close())).then(() => this.#processes.stop());
    return this.#stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #openDevice(make: () => Device): Promise<unknown> {
    this.#checkRunning();
    const device = make();
    this.#devices.push(device);
    try {
      const store = await device.open();
      await until("not loaded", SYNCED_MS, async () => whyLoading(device));
      this.#checkRunning();
      return store;
    } catch (error) {
      await device.close();
      throw error;
    }
  }

  /** A node responds when it has applied the rules to its open connections. */
  #changeNetwork(change: (rules: NetworkRules) => NetworkRules): Promise<void> {
    return this.#inTurn(async () => {
      this.#checkRunning();
      const { unreachable } = await changeRules(new NodeClient(this.urls.eu), Object.values(this.urls), change);
      if (unreachable.length > 0) throw new Error(`the network is unchanged at ${unreachable.join(", ")}: no response`);
    });
  }

  #checkRunning(): void {
    if (this.#stopping) throw new Error("this cluster is stopped");
    const { exits } = this.#processes;
    if (exits.length > 0) throw new Error(exits.join("; "));
  }
}
