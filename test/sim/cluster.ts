import type { RaftSettings } from "../../src/cluster/raft-driver/settings.ts";
import type { Engine, TableFiles } from "../../src/db/sql/backend.ts";
import { InputError, present } from "../../src/kernel/assert.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import type { Sha256 } from "../../src/kernel/hashing.ts";
import { parseNodeId, parseRegion } from "../../src/kernel/ids.ts";
import { type NodeExtras, type RunningNode, startNode } from "../../src/node/node.ts";
import { LAYOUT, type Replica } from "../../src/replica/replica.ts";
import type { Tuning } from "../../src/replica/wiring.ts";
import type { Config, Following } from "../../src/runtime/config/types.ts";
import type { Disk, Env, Log, WrappingKeys } from "../../src/runtime/env/env.ts";
import { sha256 } from "../../src/runtime/env/real/env.ts";
import type { RaftImage } from "../../src/storage/memory/raft-store.ts";
import type { StoreImage } from "../../src/storage/memory/store.ts";
import { StoreFailedError } from "../../src/storage/store.ts";
import { recording } from "../api/http/traffic/recorded-simulation.ts";
import { configOf } from "../replica/cluster.ts";
import type { NodeOptions, SimNode } from "./env.ts";
import { SimKernel } from "./env.ts";
import type { ClientResponse, PlainRequest, RequestOptions } from "./http.ts";
import type { Death } from "./life.ts";
import { EVERYONE } from "./links.ts";
import { DATA_DIR, type DiskObserver, heardLog, type LogLine, observedDisk, SHARDS_DIR } from "./observed.ts";

export type { DiskObserver, LogLine };

export type NodeSpec = Pick<NodeOptions, "name" | "region" | "clock">;

export interface SimClusterOptions {
  readonly seed: number;
  /** `eu`, `us` and `ap`, each in a region of its own, unless told. */
  readonly nodes?: readonly NodeSpec[];
  readonly config?: (config: Config, name: string) => Config;
  /** Watches the data that every node holds. */
  readonly observer?: DiskObserver;
  /** Watches any folder, instead of `observer`. */
  readonly observerOf?: (folder: string) => DiskObserver | undefined;
  readonly tuning?: (name: string) => Tuning;
  readonly raft?: Partial<RaftSettings>;
  /** Gossip is encrypted, and nodes ask who speaks. */
  readonly secured?: boolean;
  readonly tables?: (name: string) => TableFiles;
  /** Runs statements over those tables. Without it nodes run none. */
  readonly engine?: (name: string) => Engine;
  /** More of what a node's process gives it. */
  readonly extras?: (env: Env) => NodeExtras;
  readonly wrappingKeys?: (name: string) => WrappingKeys;
  /** Hears every log line. */
  readonly onLog?: (line: LogLine) => void;
}

export const bearer = (token: string): Record<string, string> => ({ authorization: `Bearer ${token}` });

export const THREE_REGIONS: readonly NodeSpec[] = ["eu", "us", "ap"].map((name) => ({ name, region: name }));

export const CLIENT_PORT = 7001;
const POLL_MS = 100;

/** What stands on a secured node's disk, so that who reads it may do everything. */
export const DISK_TOKEN = "disk.for-whoever-runs-the-simulation";
const GOSSIP_KEYS = [utf8("known to all nodes, 32 bytes now")];

/** All nodes have the same file of keys, and nobody takes a key out of it. */
const WRAPPING_KEYS: WrappingKeys = {
  find: async (bucket) => [sha256(utf8(`wraps ${bucket}`))],
  destroy: async () => null,
};

export interface WholeImage {
  readonly data: StoreImage;
  readonly raft: RaftImage;
  /** By the shard's name. */
  readonly shards?: ReadonlyMap<string, StoreImage>;
}

/** What a process is started with, besides its configuration. */
export interface Launch {
  readonly env: Env;
  readonly extras: NodeExtras;
}

/** A machine of the cluster, and the process on it, if any. */
export interface SimMember {
  readonly spec: NodeSpec;
  readonly host: string;
  /** Of the last process; null before the first. */
  node: SimNode | null;
  /** Null while no process runs, or while it starts. */
  running: RunningNode | null;
  /** Why the last process ended by itself. */
  failure: string | null;
  /** It is no member any more, and never comes back. */
  hasLeft: boolean;
}

/** Whole nodes (`startNode`: gossip, replication, HTTP) in one simulation, with all that can be done to them. */
export class SimCluster {
  readonly kernel: SimKernel;
  readonly members: ReadonlyMap<string, SimMember>;
  /** Edge nodes. `member` finds them, but they are in no list of names, and no observer watches them. */
  readonly #followers = new Map<string, SimMember & { following: Following }>();
  readonly #options: SimClusterOptions;
  /** Called when a node stops by itself: storage failed, an impossible state. Its process is gone by then. */
  onNodeFailed: (name: string, reason: string) => void = () => {};
  /** Called when a node has ended because it is no member any more. */
  onNodeLeft: (name: string) => void = () => {};
  onNodeStarted: (name: string, running: RunningNode) => void = () => {};
  onFollowerStarted: (name: string, running: RunningNode) => void = () => {};
  /** Each of these may change what a process is started with. */
  readonly beforeStart: ((name: string, launch: Launch) => Launch)[] = [];

  constructor(options: SimClusterOptions) {
    this.#options = options;
    this.kernel = new SimKernel({ seed: options.seed });
    const members = (options.nodes ?? THREE_REGIONS).map(
      (spec, i): SimMember => ({
        spec,
        host: `10.${1 + Math.floor(i / 250)}.0.${(i % 250) + 1}`,
        node: null,
        running: null,
        failure: null,
        hasLeft: false,
      }),
    );
    this.members = new Map(members.map((member) => [member.spec.name, member]));
  }

  /** Of any Env: for who opens tokens. */
  readonly sha256: Sha256 = sha256;

  /** Of those that have not left. */
  get names(): string[] {
    return [...this.members].flatMap(([name, { hasLeft }]) => (hasLeft ? [] : [name]));
  }

  get regions(): string[] {
    return [...new Set([...this.members.values()].map(({ spec }) => spec.region))];
  }

  member(name: string): SimMember {
    return present(this.members.get(name) ?? this.#followers.get(name), `${name} is a node of this cluster`);
  }

  replica(name: string): Replica {
    return present(this.member(name).running, `${name} runs`).replica;
  }

  config(name: string): Config {
    const base = configOf(
      name,
      new Map([...this.members].map(([id, { host }]) => [id, host])).set(name, this.member(name).host),
    );
    const { region } = this.member(name).spec;
    const owners = [...this.members.values()].map(({ spec, host }) => ({
      id: parseNodeId(spec.name),
      region: parseRegion(spec.region),
      peer: { host, port: 7003 },
    }));
    const { following } = this.#followers.get(name) ?? {};
    const { secured = false } = this.#options;
    const config: Config = {
      ...base,
      ...(secured && { clients: "tokens", gossip: { ...base.gossip, keys: GOSSIP_KEYS } }),
      node: { ...base.node, region: parseRegion(region) },
      cluster: {
        ...base.cluster,
        ...(following ? { owners: [], start: { kind: "follower", ...following } } : { owners }),
      },
    };
    return this.#options.config?.(config, name) ?? config;
  }

  /** Makes the machine of a follower that has joined. */
  addFollower(spec: NodeSpec, following: Following): void {
    const host = this.#followers.get(spec.name)?.host ?? `10.1.1.${this.#followers.size + 1}`;
    this.#followers.set(spec.name, { spec, host, node: null, running: null, failure: null, hasLeft: false, following });
  }

  // ---- processes

  /** Starts a process; it may be killed before it is up. `more` changes its configuration for this run. */
  start(name: string, more: (config: Config) => Config = (config) => config): void {
    const member = this.member(name);
    const node = this.kernel.makeEnv({ ...member.spec, host: member.host });
    member.node = node;
    member.running = null;
    member.failure = null;
    const wrappingKeys = this.#options.wrappingKeys?.(name) ?? WRAPPING_KEYS;
    const env = { ...node.env, disk: this.#observed(node), log: this.#heard(node), wrappingKeys };
    const { raft, tables, extras } = this.#options;
    const queries = tables &&
      this.members.has(name) && { queries: { files: tables(name), engine: this.#options.engine?.(name) ?? null } };
    // Tests use fewer partitions than real nodes (test/each-file.setup.ts).
    const partitionBits = Number(process.env.SIM_PARTITION_BITS ?? LAYOUT.partitionBits);
    const tuning = { layout: { ...LAYOUT, partitionBits }, ...this.#options.tuning?.(name) };
    const parts = {
      tuning,
      diskTokenHash: () => sha256(utf8(DISK_TOKEN)),
      ...queries,
      ...(raft && { raft }),
      ...extras?.(env),
    };
    const launch = this.beforeStart.reduce<Launch>((last, change) => change(name, last), { env, extras: parts });
    startNode(more(this.config(name)), launch.env, launch.extras).then(
      (running) => {
        if (!node.alive) return;
        member.running = running;
        if (this.members.has(name)) this.onNodeStarted(name, running);
        else this.onFollowerStarted(name, running);
        void running.failed.then((reason) => this.#ended(member, node, reason));
        void running.gone.then(() => running.stop()).then(() => this.#left(member, node));
      },
      (error: unknown) => {
        // main.ts ends its process with a sentence for these. Nobody catches others: the run ends.
        if (!(error instanceof InputError || error instanceof StoreFailedError)) throw error;
        this.#ended(member, node, error.message);
      },
    );
  }

  /** A node that stops by itself ends its process, as main.ts does. */
  #ended(member: SimMember, node: SimNode, reason: string): void {
    if (!node.alive) return;
    node.crash();
    member.running = null;
    member.failure = reason;
    this.onNodeFailed(member.spec.name, reason);
  }

  /** A node that is no member any more ends its process in peace, as main.ts does. */
  #left(member: SimMember, node: SimNode): void {
    if (!node.alive) return;
    node.crash();
    member.running = null;
    this.onNodeLeft(member.spec.name);
  }

  #heard(node: SimNode): Log {
    const { onLog } = this.#options;
    return onLog && this.members.has(node.name)
      ? heardLog(node.env.log, (line) => onLog({ ...line, node: node.name }))
      : node.env.log;
  }

  #observed(node: SimNode): Disk {
    const { observer, observerOf } = this.#options;
    if ((!observer && !observerOf) || !this.members.has(node.name)) return node.env.disk;
    return observedDisk(node, observerOf ?? ((folder) => (folder === DATA_DIR ? observer : undefined)));
  }

  /** Starts all nodes that don't run, and waits until each has the agreed state, without which it refuses requests for data. */
  async startAll(withinMs = 20_000): Promise<void> {
    await this.startProcesses(withinMs);
    const hasState = (name: string): boolean => this.member(name).running?.plane.state !== null;
    await this.until(() => this.names.every(hasState), withinMs, "all have the agreed state");
  }

  /** Starts all nodes that don't run, and waits only until they are up. */
  async startProcesses(withinMs = 20_000): Promise<void> {
    const { names } = this;
    for (const name of names) if (!this.isAlive(name)) this.start(name);
    await this.until(() => names.every((name) => this.member(name).running !== null), withinMs, "all are up");
  }

  isAlive(name: string): boolean {
    return this.member(name).node?.alive === true;
  }

  crash(name: string, how: Death = "process"): void {
    const member = this.member(name);
    member.node?.crash(how);
    member.running = null;
  }

  /** Ends a process in peace: it leaves the pool and saves what it knows. */
  async stop(name: string): Promise<void> {
    const { running } = this.member(name);
    if (running) await running.stop();
    this.crash(name);
  }

  stall(name: string, ms: number): void {
    this.member(name).node?.stall(ms);
  }

  /** What its disk holds now. */
  image(name: string, folder = DATA_DIR): StoreImage | undefined {
    return this.member(name).node?.disk.snapshot(folder);
  }

  /** Puts an older image back, after its process has ended. */
  restoreImage(name: string, image: StoreImage, folder = DATA_DIR): void {
    present(this.member(name).node, `${name} ran before`).disk.restore(folder, image);
  }

  /** Empties its data directory, after its process has ended. */
  wipe(name: string): void {
    present(this.member(name).node, `${name} ran before`).disk.empty(DATA_DIR);
    void this.#options.tables?.(name).keepOnly([]); // they lie there, too
  }

  /** Puts the whole directory back as `whole` had it, after its process has ended. */
  restoreWhole(name: string, { data, raft, shards = new Map() }: WholeImage): void {
    const { disk } = present(this.member(name).node, `${name} ran before`);
    disk.restore(DATA_DIR, data);
    disk.restoreRaft(DATA_DIR, raft);
    disk.empty(SHARDS_DIR);
    for (const [shard, image] of shards) disk.restore(`${SHARDS_DIR}/${shard}`, image);
  }

  /** What its disk holds now, Raft's log included. */
  wholeImage(name: string): WholeImage {
    const { disk } = present(this.member(name).node, `${name} ran before`);
    const [data, raft] = [disk.snapshot(DATA_DIR), disk.raftImage(DATA_DIR)];
    const imageOf = (shard: string): StoreImage => present(disk.snapshot(`${SHARDS_DIR}/${shard}`), "it is listed");
    const shards = new Map(disk.storesIn(SHARDS_DIR).map((shard) => [shard, imageOf(shard)]));
    return { data: present(data, "it ran before"), raft: present(raft, "it ran before"), shards };
  }

  // ---- the network

  /** Nothing passes between a region and all the others. */
  cutRegion(region: string): void {
    for (const other of this.regions) if (other !== region) this.kernel.cut(region, other);
  }

  /** Nothing passes between a node and anything else, clients included. */
  cutNode(name: string): void {
    this.kernel.cut(name, EVERYONE);
  }

  heal(): void {
    this.kernel.heal();
  }

  // ---- clients

  /** A request to a node, from its own region unless told. On a secured one it may do everything, unless it says who asks. */
  request(name: string, request: PlainRequest, options: RequestOptions = {}): Promise<ClientResponse> {
    const headers = this.#options.secured ? { ...bearer(DISK_TOKEN), ...request.headers } : request.headers;
    const to = { host: this.member(name).host, port: CLIENT_PORT };
    return this.kernel.httpFetch(to, { ...request, ...(headers && { headers }) }, recording(request, options));
  }

  /** `GET path` as JSON. Throws on anything but 200. */
  async getJson(name: string, path: string): Promise<unknown> {
    const found = await this.getJsonIfAny(name, path);
    if (found === null) throw new Error(`GET ${path} at ${name}: 404`);
    return found;
  }

  /** The same; null for 404. */
  async getJsonIfAny(name: string, path: string): Promise<unknown> {
    const response = await this.request(name, { method: "GET", path });
    const text = await response.text();
    if (response.status === 404) return null;
    if (response.status !== 200) throw new Error(`GET ${path} at ${name}: ${response.status} ${text}`);
    return JSON.parse(text);
  }

  // ---- waiting

  /** Polls; the kernel's own `until` asks after every event, which is dear in a long run. */
  async until(isMet: () => boolean, withinMs: number, what: string): Promise<void> {
    const untilMs = this.kernel.nowMs + withinMs;
    while (!isMet()) {
      if (this.kernel.nowMs >= untilMs) throw new Error(`not within ${withinMs} ms: ${what}`);
      await this.kernel.sleep(POLL_MS);
    }
  }

  /** Null when all nodes run and have equal vectors and digests, nothing damaged and no more than `mayHold` entries held
   *  back; else what is missing. */
  whyNotConverged(names: readonly string[] = this.names, mayHold = 0): string | null {
    const down = names.filter((name) => !this.member(name).running);
    if (down.length > 0) return `${down.join(", ")} not up`;
    const [first, ...others] = names.map((name) => ({ name, status: this.replica(name).status() }));
    if (!first) return null;
    for (const { name, status } of [first, ...others]) {
      if (status.earlyEntries > mayHold) return `${name} holds ${status.earlyEntries} entries back`;
      for (const { partition, vector, digest, damagedLeaves } of status.partitions) {
        const wanted = first.status.partitions[partition];
        if (damagedLeaves > 0) return `partition ${partition} is damaged at ${name}`;
        if (!wanted?.vector.equals(vector)) return `vectors of partition ${partition} differ at ${first.name}, ${name}`;
        if (wanted.digest !== digest) return `digests of partition ${partition} differ at ${first.name}, ${name}`;
      }
    }
    return null;
  }

  async converged(withinMs = 60_000, mayHold = 0): Promise<void> {
    const untilMs = this.kernel.nowMs + withinMs;
    const ask = (): string | null => this.whyNotConverged(this.names, mayHold);
    for (let why = ask(); why !== null; why = ask()) {
      if (this.kernel.nowMs >= untilMs) throw new Error(`not converged within ${withinMs} ms: ${why}`);
      await this.kernel.sleep(POLL_MS);
    }
  }
}
