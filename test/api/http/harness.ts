// The libraries of documents are loaded here, before any test: test files share a process, and a file that ended while a library was
// being loaded made that library fail in all later files.
import { type Memory, sizesOf } from "../../../src/kernel/memory-sizes.ts";
import { openApp, type TestApp } from "./open-app.ts";
import "../../../src/replica/documents/automerge.ts";
import "../../../src/replica/documents/yjs.ts";
import { PROFILES } from "../../../gossip/index.ts";
import type { HttpDeps, MemberChange, MemberView, SeedSourceState } from "../../../src/api/http/deps.ts";
import { ERROR_TYPES } from "../../../src/api/http/error-types.ts";
import { Histogram } from "../../../src/kernel/histogram.ts";
import { parseNodeId, parseRegion } from "../../../src/kernel/ids.ts";
import type { ReceivedHealthReport } from "../../../src/replica/api.ts";
import { Documents } from "../../../src/replica/documents/documents.ts";
import { Hub } from "../../../src/replica/documents/hub.ts";
import { LoadHistory } from "../../../src/replica/status/load-history.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import type {
  ClientCertificate,
  Connection,
  HttpGet,
  HttpGetResponse,
  ProcessFigures,
} from "../../../src/runtime/env/env.ts";
import { cryptography } from "../../../src/runtime/env/real/cryptography.ts";
import { AuditLog } from "../../../src/security/audit/log.ts";
import { MemoryFiles } from "../../../src/security/audit/memory-files.ts";
import { Issuers } from "../../../src/security/oidc/issuers.ts";
import { CLEAR, LOOKUPS } from "../../gossip/envelopes.ts";
import { settingsOf } from "../../runtime/config/settings-of.ts";
import { asOne } from "./in-home/as-one.ts";
import { inHome, outsideOf } from "./in-home/outside.ts";
import { MemoryPlane } from "./memory-plane.ts";
import { MemoryReplica } from "./memory-replica.ts";
import { makeTestEnv, type TestEnv } from "./test-env.ts";

export const OWNERS = [
  { id: parseNodeId("eu-1"), region: parseRegion("eu") },
  { id: parseNodeId("us-1"), region: parseRegion("us") },
];

export const SEED_SOURCES: readonly SeedSourceState[] = [
  {
    source: "dns://starling.example.com:7002",
    state: "failed",
    lastError: "DNS knows no such name",
    addresses: ["10.0.0.1:7002"],
    nextTryInMs: 1_500,
    answers: 4,
    failures: 2,
  },
];

export interface Node extends TestEnv {
  readonly replica: MemoryReplica;
  readonly plane: MemoryPlane;
  readonly config: Config;
  readonly deps: HttpDeps;
  /** What gossip says of members; "alive" where nothing is said. */
  readonly gossip: Map<string, MemberView["state"]>;
  /** What the other nodes said, and answer. */
  readonly others: {
    readonly reports: Map<string, ReceivedHealthReport>;
    readonly lastHour: LoadHistory;
    readonly followers: { isLinkedHere(): boolean; linkedNode(): Promise<null> };
    read: HttpDeps["others"]["read"];
    askNode: HttpDeps["others"]["askNode"];
  };
  /** The servers of other systems, by host. Null: no answer comes. */
  readonly web: Map<string, (path: string) => HttpGetResponse | null>;
  readonly app: TestApp;
  /** `http://localhost` stands before the path. */
  call(method: string, path: string, init?: RequestInit): Promise<Response>;
  json(method: string, path: string, data?: unknown, init?: RequestInit): Promise<Json>;
  readonly memberListeners: Set<(member: MemberView, change: MemberChange) => void>;
}

// Answers as JSON: tests name the members they expect.
// biome-ignore lint/suspicious/noExplicitAny: a test reads what it claims, and fails when it isn't there
export type Json = any;

export function testConfig(index = 0, overrides: Partial<Config["limits"]> = {}): Config {
  const owner = OWNERS[index] ?? { id: parseNodeId("eu-1"), region: parseRegion("eu") };
  const bind = { host: "127.0.0.1", port: 7001 + 10 * index };
  return {
    settings: settingsOf(),
    node: { ...owner, zone: "", dataDir: "unused" },
    client: { bind, advertise: bind, names: [], allowedOrigins: [] },
    gossip: { bind, advertise: bind, advertiseTo: new Map(), profile: PROFILES.local, label: "flock", ...CLEAR },
    peer: { bind, advertise: bind, advertiseTo: new Map() },
    cluster: {
      id: "c-1",
      name: "test",
      salt: new Uint8Array(16).fill(7),
      seeds: [],
      lookups: LOOKUPS,
      start: { kind: "owners" },
      owners: OWNERS,
    },
    replication: { syncIntervalMs: 2_000, historyMs: 86_400_000, logMaxBytes: 2 ** 30, journalMaxBytes: 2 ** 30 },
    clock: { maxDriftMs: 500 },
    limits: {
      keyBytes: 1_024,
      valueBytes: 65_536,
      rowBytes: 262_144,
      siblings: 4,
      bodyBytes: 262_144,
      lineBytes: 65_536,
      batchItems: 50,
      opsPerRequest: 200,
      headerBytes: 16_384,
      connections: 100,
      requestTimeoutMs: 30_000,
      idleTimeoutMs: 65_000,
      queuedWrites: 1_000,
      cacheBytes: 2 ** 20,
      documentBytes: 8 * 2 ** 20,
      openDocuments: 100,
      ...overrides,
    },
    log: { level: "info", format: "json" },
    clients: "open",
    dev: true,
  };
}

interface NodeOptions {
  readonly limits?: Partial<Config["limits"]>;
  readonly config?: Partial<Config>;
  readonly deps?: Partial<HttpDeps>;
  /** All buckets live in a home of this many shards, and the node holds none (in-home/outside.ts). By default HTTP_SHARDS decides. */
  readonly shards?: number;
  /** The node holds all of these shards instead. */
  readonly holds?: boolean;
}

export function makeNode(index = 0, options: NodeOptions = {}): Node {
  const node = nodeWithoutHome(index, options);
  const length = options.shards ?? inHome.shards;
  if (length === 0) return node;
  const shards = Array.from({ length }, () => new MemoryReplica(node.config, node));
  const { app: outside, holder, documents } = outsideOf(node.deps, node.plane, shards);
  const app = options.holds ? holder : outside;
  for (const shard of shards) Object.assign(shard, { policies: node.replica.policies, ownListeners: shard.listeners });
  return Object.assign(node, {
    app,
    ...clientOf(app),
    replica: asOne(shards, node.replica),
    deps: { ...node.deps, documents },
  });
}

export function nodeWithoutHome(index: number, options: NodeOptions): Node {
  const config: Config = { ...testConfig(index, options.limits), ...options.config };
  const test = makeTestEnv(index + 1);
  const replica = new MemoryReplica(config, test);
  const plane = new MemoryPlane(config.node.id, config.cluster, test.env);
  replica.policies.agreed = () => plane.state;
  const memberListeners = new Set<(member: MemberView, change: MemberChange) => void>();
  const gossip = new Map<string, MemberView["state"]>();
  let rules: ReturnType<NonNullable<HttpDeps["network"]>["rules"]> = { cut: [], delayMs: {}, lossPercent: 0 };
  const documents = new Documents({
    replica,
    timers: test.env.timers,
    account: test.env.account,
    limits: config.limits,
  });
  const others: Node["others"] = {
    reports: new Map(),
    followers: { isLinkedHere: () => false, linkedNode: async () => null },
    lastHour: new LoadHistory(test.env.clock),
    read: async () => null,
    askNode: async (id, request) => {
      if (id === config.node.id) return app.read(request);
      throw new Error(`there is no link to ${id}`);
    },
  };
  const web: Node["web"] = new Map();
  const httpGet = async ({ server, path }: HttpGet): Promise<HttpGetResponse> =>
    web.get(server.host)?.(path) ?? Promise.reject(new Error(`cannot ask ${server.host}`));
  const localState = { remembered: new Map(), remember: async () => true };
  const deps: HttpDeps = {
    config,
    issuers: new Issuers(plane, { ...test.env, cryptography, network: { httpGet } }, localState),
    replica,
    documents,
    hub: new Hub({ documents, replica, clock: test.env.clock }),
    plane,
    env: { ...test.env, process: async () => PROCESS, memory: MEMORY },
    members: () =>
      OWNERS.map(({ id, region }) => ({ ...memberOf(id, region, test.nowMs), state: gossip.get(id) ?? "alive" })),
    estimateRttMs: (from, to) => (from === to ? null : 42),
    others,
    bucketKeys: {
      wrap: async (bucket) => ({ bucket, fingerprint: "0".repeat(64), wrapped: "A".repeat(80) }),
      mustOpen: async () => {},
      openEntry: (body) => body,
      states: async () => [{ node: config.node.id, state: "encrypted", keyIsLeft: null, plainIsLeft: false }],
    },
    audit: new AuditLog(new MemoryFiles(), config.node.id, test.env),
    reload: () => ({ changed: [], waiting: [] }),
    gossipKeys: async () => ({ members: 1, answers: new Map() }),
    gossipFigures: () => FIGURES,
    seedSources: () => SEED_SOURCES,
    events: {
      subscribe: (listener) => {
        memberListeners.add(listener);
        return () => memberListeners.delete(listener);
      },
    },
    network: {
      apply: (next) => {
        rules = next;
      },
      rules: () => rules,
    },
    version: "0.1.0",
    ...options.deps,
  };
  const app: TestApp = openApp(deps);
  replica.ownListeners = replica.listeners;
  return Object.assign(test, {
    app,
    replica,
    plane,
    config,
    deps,
    gossip,
    others,
    web,
    memberListeners,
    ...clientOf(app),
  });
}

export function clientOf(app: Pick<TestApp, "fetch">): Pick<Node, "call" | "json"> {
  const call: Node["call"] = (method, path, init = {}) =>
    app.fetch(new Request(`http://localhost${path}`, { method, ...init }));
  const json: Node["json"] = async (method, path, data, init = {}) => {
    const headers = { "content-type": "application/json", ...(init.headers as Record<string, string>) };
    const sent = data === undefined ? init : { ...init, headers, body: JSON.stringify(data) };
    return (await call(method, path, sent)).json();
  };
  return { call, json };
}

/** A client's connection. `close` ends it. */
export function connectionFrom(
  from: string,
  certificate: ClientCertificate | null = null,
): Connection & { close(): void } {
  const listeners: (() => void)[] = [];
  const close = (): void => {
    for (const call of listeners.splice(0)) call();
  };
  return {
    from,
    certificate,
    onClose: (call) => void listeners.push(call),
    drop: close,
    close,
  };
}

export function memberOf(id: MemberView["id"], region: MemberView["region"], sinceMs: number): MemberView {
  const meta = new Map([["client", `127.0.0.1:${id === "eu-1" ? 7001 : 7011}`]]);
  return {
    id,
    region,
    state: "alive",
    incarnation: 1,
    gossipAddress: "127.0.0.1:7002",
    meta,
    rttMs: 1.5,
    estimatedRttMs: 2,
    sinceMs,
    directLoss: 0,
    accusers: [],
  };
}

const MEMORY: Memory = { limitBytes: 2 ** 31, source: "cgroup", sizes: sizesOf() };

const PROCESS: ProcessFigures = {
  startedSeconds: 1_700_000_000,
  cpuSeconds: 12.5,
  memoryBytes: 2 ** 27,
  openFiles: 40,
  openFilesMax: 1_024,
  diskBytes: { read: 512, written: 8_192 },
  loopDelayMs: { p50: 1, p99: 2, max: 3 },
  diskSyncSeconds: new Histogram(),
  droppedLogLines: 3,
};

const FIGURES: NonNullable<ReturnType<HttpDeps["gossipFigures"]>> = {
  rejects: new Map([["bad-label", 3]]),
  awareness: 2,
  queuedNews: 1,
  probes: 10,
  probeTimeouts: 4,
  probeFailures: 3,
  suspicions: 5,
  deaths: 1,
  refutations: 6,
  tableComparisons: 12,
  tableDifferences: 13,
  packetsSent: 20,
  packetsReceived: 21,
  sentBytes: 2000,
  receivedBytes: 2100,
  stalls: 7,
  stalledMs: 8000,
  receiveBufferBytes: 212992,
};

/** Everything either has, the other has too. */
export function exchange(a: Node, b: Node): void {
  a.replica.receiveFrom(b.replica);
  b.replica.receiveFrom(a.replica);
}

/** Resolves as soon as it holds; fails when promises alone don't bring it about. */
export async function until(condition: () => boolean): Promise<void> {
  for (let turns = 0; turns < 10_000; turns++) {
    if (condition()) return;
    await Promise.resolve();
  }
  throw new Error("it never came true");
}

/** Sends lines to import; answers what it answers. */
export async function importText(node: Node, body: string): Promise<Json> {
  const headers = { "content-type": "application/x-ndjson" };
  return (await node.call("POST", "/v1/import", { headers, body })).json();
}

export function importLines(node: Node, lines: readonly unknown[]): Promise<Json> {
  return importText(node, lines.map((line) => JSON.stringify(line)).join("\n"));
}

/** The lines of an export. */
export async function exported(node: Node, query = "?bucket=b"): Promise<string[]> {
  const text = await (await node.call("GET", `/v1/export${query}`)).text();
  return text === "" ? [] : text.trimEnd().split("\n");
}

/** A problem's slug, after checking that it is one. */
export async function slugOf(response: Response): Promise<string> {
  if (response.headers.get("content-type") !== "application/problem+json")
    throw new Error(`no problem: ${response.status} ${await response.text()}`);
  const problem: Json = await response.json();
  if (
    problem.status !== response.status ||
    !problem.detail ||
    problem.instance !== response.headers.get("starling-request-id")
  )
    throw new Error(`a problem without what it must have: ${JSON.stringify(problem)}`);
  if (!ERROR_TYPES.includes(problem.type))
    throw new Error(`/openapi.json lacks ${problem.type}: give it a status in src/api/http/error-catalog`);
  return problem.type;
}
