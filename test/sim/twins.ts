import { recorded } from "../../src/client/recorder.ts";
import { startPrivately } from "../../src/cluster/backup/restore/private-node.ts";
import { configFor } from "../../src/cluster/backup/restore/restorer.ts";
import type { PolicyName } from "../../src/core/conflicts/policy-names.ts";
import type { Region } from "../../src/kernel/ids.ts";
import { type Rng, seededRng } from "../../src/kernel/rng.ts";
import { startNode } from "../../src/node/node.ts";
import { inCluster } from "../cluster/control-plane/clusters.ts";
import { archiveIn, backUpNow, Restorer } from "../cluster/placement/backups-kit.ts";
import { simulatedIssuer, trustIn } from "../security/oidc/persons.ts";
import type { SimCluster, SimClusterOptions } from "./cluster.ts";
import { founded, nodesIn, sendJson, setHome } from "./homes.ts";
import type { ClientResponse, PlainRequest } from "./http.ts";
import { moved } from "./moves.ts";
import { Phone } from "./phone.ts";
import { type Change, changeOf, KEYS } from "./twin-edits.ts";
import { pick } from "./workload.ts";

// Two buckets get the same writes. Ada makes hers to one bucket in a region behind a cut, and to the other on a phone without a network.

const EVENTS = ["claims", "move", "restore", "other node", "node away", "move and back", "nothing"] as const;
const POLICIES: readonly PolicyName[] = [
  ...(["siblings", "min", "max", "fww", "longest"] as const),
  ...(["union", "json-merge", "lww", "region-order"] as const),
];
const BUCKETS = ["region", "device"] as const;
const [BOB, ADA] = ["eu1", "us1"];
const STEPS = 20;
/** Longer than a request takes, so that each two writes have an order in time. */
const STEP_MS = 400;

export interface Outcome {
  readonly about: string;
  /** The records that differ although no edit of them is refused, and edits that were refused without a reason. */
  readonly wrong: readonly string[];
  readonly compared: number;
  readonly refused: number;
}

/** Each 63 seeds in a row meet each event under each policy. */
export async function compareTwins(seed: number): Promise<Outcome> {
  const event = EVENTS[seed % EVENTS.length] as Event;
  const config: SimClusterOptions["config"] = (given) =>
    event === "restore"
      ? { ...given, settings: { ...given.settings, "backup.to": "/eu", "backup.every": 3_600_000 } }
      : given;
  let outcome: Outcome | undefined;
  const run = async (c: SimCluster): Promise<void> => {
    outcome = await new Twins(c, seed, event).run();
  };
  const small = event !== "restore" && { tuning: () => ({ layout: { partitionBits: 2, leafBits: 3 } }) };
  await inCluster(seed, run, { nodes: nodesIn({ eu: 1, us: 1 }), secured: event === "claims", config, ...small });
  return outcome as Outcome;
}

/** Restores `/eu` as of a time into a new cluster of one node. Returns the way to that node. */
export async function restoredNode(
  c: SimCluster,
  atMs = Infinity,
  name = "restorer",
  without?: string,
): Promise<SimCluster["request"]> {
  // The clock of a new machine begins at the epoch, which is before all that the backup has.
  const { restoring, env } = new Restorer(c, {}, name, c.kernel.nowMs);
  const plan = await restoring.plan(archiveIn(c, "eu"), atMs, { region: "eu", without });
  const made = configFor("/restored", plan);
  // Each restore founds a cluster of its own, which knows no token of the others.
  const config = { ...made, cluster: { ...made.cluster, id: name }, node: { ...made.node, region: "eu" as Region } };
  await restoring.directory(plan, config, {});
  const node = await startPrivately(config, env, startNode);
  return (_, { path, ...init }) => node.send(path, init as RequestInit) as Promise<ClientResponse>;
}

type Event = (typeof EVENTS)[number];

class Twins {
  readonly #c: SimCluster;
  readonly #rng: Rng;
  readonly #event: Event;
  readonly #policy: PolicyName;
  readonly #settles: boolean;
  readonly #phone: Phone;
  readonly #log: string[] = [];
  /** The records that the phone wasn't told as the node that takes its edits has them. */
  readonly #changed = new Set<string>();
  /** The sets from which Ada has removed an element that her phone didn't show. That is refused if Bob has added the element (rule 2). */
  readonly #unseenRemovals = new Set<string>();
  /** The network goes while a batch is under way: its node takes it, and the phone hears neither the answer nor the feed. */
  readonly #losesAnswer: boolean;
  #isBreaking = false;
  #groups = ["red"];
  #token = (): string | undefined => undefined;
  #reachable = ADA;
  #restored: SimCluster["request"] | undefined;

  constructor(c: SimCluster, seed: number, event: Event) {
    this.#c = c;
    this.#rng = seededRng(seed);
    this.#event = event;
    // At the other node, Bob would see the batch, but not its twin behind the cut. The schedules of five-rules/ have this case.
    this.#losesAnswer = seed % 5 === 0 && event !== "other node";
    this.#policy = POLICIES[seed % POLICIES.length] as PolicyName;
    this.#settles = this.#policy !== "siblings" && this.#rng.below(3) === 0;
    this.#phone = new Phone({
      cluster: c,
      bucket: "device",
      nodes: [ADA, BOB],
      rng: this.#rng.fork(),
      ...(event === "claims" && { person: "ada", token: () => this.#token() }),
      request: async (node, request, options) => {
        if (node !== this.#reachable) throw new TypeError("no route");
        if (!request.body || !this.#isBreaking) return this.#ask(node, request, options);
        this.#isBreaking = false;
        this.#phone.disconnect();
        return this.#ask(node, request, options);
      },
    });
    this.#phone.aheadMs = pick([0, 0, 3_600_000, -86_400_000], this.#rng);
  }

  get #hasUsableToken(): boolean {
    return this.#event === "claims" || this.#event === "nothing";
  }

  async run(): Promise<Outcome> {
    const [c, rng, phone] = [this.#c, this.#rng, this.#phone];
    await this.#prepare();
    const existing = KEYS.filter(() => !this.#losesAnswer || rng.below(3) > 0);
    for (const key of [...existing, ...existing, ...existing]) await this.#write(BOB, key, BUCKETS, true);
    await c.converged();
    c.cutRegion("us");
    if (this.#event === "other node" || this.#event === "node away")
      for (const key of KEYS.filter(() => rng.below(3) === 0)) {
        await this.#write(ADA, key, BUCKETS, true);
        this.#changed.add(key);
      }
    await phone.load();
    await this.#sync();
    // The phone goes on at a node that lacks some of what it shows.
    if (this.#event === "other node") await this.#sync(BOB);
    phone.disconnect();
    if (this.#losesAnswer) await this.#loseAnswer();
    const shared = KEYS.filter(() => rng.below(2) === 0);
    const steps = Array.from({ length: STEPS }, () => pick(KEYS, rng)).map((key) => ({
      key,
      isBob: shared.includes(key) && rng.below(5) < 2,
    }));
    // Policies have something to decide only where both have written.
    const contested = KEYS.filter((key) => /text|form/.test(key) && (this.#hasUsableToken || shared.includes(key)));
    for (const key of contested) steps.push(...[false, rng.below(3) > 0, true].map((isBob) => ({ key, isBob })));
    for (const { key, isBob } of steps.slice(0, steps.length - rng.below(2))) {
      await c.kernel.sleep(STEP_MS);
      await (isBob ? this.#write(BOB, key, BUCKETS) : this.#edit(key));
      if (isBob) this.#changed.add(key);
    }
    await this.#happen();
    phone.lostPercent = pick([0, 0, 0, 20], rng);
    await this.#sync();
    c.heal();
    await c.converged();
    await c.kernel.sleep(this.#settles ? 8_000 : 1_000);
    return this.#compare();
  }

  async #loseAnswer(): Promise<void> {
    for (const key of KEYS) await this.#edit(key, true);
    this.#isBreaking = true;
    this.#phone.connect();
    await this.#c.until(() => !this.#isBreaking, 60_000, "the batch has left");
    await this.#c.kernel.sleep(2_000);
  }

  async #prepare(): Promise<void> {
    const c = this.#c;
    await founded(c);
    // A device's value counts as written in the region of the node that takes it, so no order can name a region that the phone has left.
    const regions = /node|restore/.test(this.#event) ? ["ap"] : pick([["us"], ["eu", "us"]], this.#rng);
    const policy = {
      show: this.#policy,
      ...(this.#settles && { settle: true }),
      ...(this.#policy === "region-order" && { regions }),
    };
    for (const bucket of BUCKETS) await this.#must(sendJson(c, BOB, "PUT", `/v1/policies/${bucket}`, policy));
    if (this.#event.startsWith("move")) await setHome(c, "us", { buckets: ["us-"], regions: { us: 1 }, shards: 1 });
    if (this.#event === "claims") {
      const issuer = simulatedIssuer(c.kernel, () => c.member(BOB).node?.clock.wallMs() ?? 0);
      const grants = [{ verb: "write", bucketPrefix: "device", keyPattern: "dev-team/{groups}/" }];
      await this.#must(sendJson(c, BOB, "PUT", "/v1/roles/person", { grants }));
      await this.#must(sendJson(c, BOB, "PUT", "/v1/issuers/people", trustIn(issuer, "person")));
      this.#token = () => issuer.token("ada", { groups: this.#groups });
    }
    await c.kernel.sleep(1_000);
  }

  async #happen(): Promise<void> {
    const c = this.#c;
    if (this.#event === "node away") this.#reachable = BOB;
    if (this.#reachable === BOB) return;
    c.heal();
    await c.converged();
    if (this.#event === "claims") this.#groups = ["red", "blue"];
    if (this.#event.startsWith("move")) {
      await c.until(() => c.names.every((name) => c.member(name).running?.plane.status().leader), 60_000, "a leader");
      await c.kernel.sleep(3_000);
      await moved(c, BOB, "us", "device");
    }
    if (this.#event === "move and back") await moved(c, BOB, "everywhere", "device");
    if (this.#event === "restore") {
      await backUpNow(c, BOB);
      this.#restored = await restoredNode(c);
    }
  }

  #ask(node: string, request: PlainRequest, options = {}): Promise<ClientResponse> {
    return this.#restored?.(node, request) ?? this.#c.request(node, request, options);
  }

  async #must(asked: Promise<ClientResponse>): Promise<string> {
    const response = await asked;
    const text = await response.text();
    if (response.status >= 300 && response.status !== 404) throw new Error(`${response.status} ${text}`);
    return text;
  }

  /** Waits until the phone is told all that this node has, and its queue is empty. */
  async #sync(node = this.#reachable): Promise<void> {
    const [c, phone] = [this.#c, this.#phone];
    phone.disconnect();
    this.#reachable = node;
    await c.until(() => phone.copy.status === "offline", 10_000, "the phone is offline");
    phone.connect();
    const isDone = (): boolean => phone.copy.status === "live" && phone.copy.unsent.length === 0;
    await c.until(isDone, 600_000, "the phone has sent its edits");
  }

  async #write(node: string, key: string, buckets: readonly string[], isAdding = false): Promise<void> {
    const read = await this.#c.request(node, { method: "GET", path: `/v1/kv/region/${key}` });
    const text = await read.text();
    const now: unknown = read.status === 200 ? JSON.parse(text) : undefined;
    await this.#send(node, key, buckets, changeOf(key, now, this.#rng, isAdding));
  }

  async #send(node: string, key: string, buckets: readonly string[], change: Change): Promise<void> {
    const [ops] = recorded((edit) => change?.(edit), { newName: String });
    this.#log.push(`${key} ${node} ${buckets} ${change ? JSON.stringify(ops) : "delete"}`);
    for (const bucket of buckets)
      await this.#must(
        change
          ? sendJson(this.#c, node, "POST", `/v1/ops/${bucket}/${key}`, { ops })
          : this.#c.request(node, { method: "DELETE", path: `/v1/kv/${bucket}/${key}` }),
      );
  }

  async #edit(key: string, isAdding = false): Promise<void> {
    const record = this.#phone.copy.at(key as "dev-status");
    // To delete a record that doesn't show is refused if the node has one, which a region never does.
    const change = changeOf(key, record.now, this.#rng, isAdding || record.now === undefined);
    const [ops] = recorded((edit) => change?.(edit), { newName: String });
    const shown: unknown[] = Array.isArray(record.now) ? record.now : [];
    if (ops.some(({ op, elements }) => op === "remove" && (elements as unknown[]).some((one) => !shown.includes(one))))
      this.#unseenRemovals.add(key);
    await (change ? record.edit(change as never) : record.delete());
    await this.#send(ADA, key, ["region"], change);
  }

  async #compare(): Promise<Outcome> {
    const { refused } = this.#phone.copy;
    const ask = (bucket: string): PlainRequest => ({ method: "GET", path: `/v1/export?bucket=${bucket}` });
    const region = recordsIn(await this.#must(this.#c.request(BOB, ask("region"))));
    const device = recordsIn(await this.#must(this.#ask(BOB, ask("device"))));
    this.#phone.kill();
    const logOf = (key: string): string => this.#log.filter((line) => line.startsWith(`${key} `)).join("\n");
    // During a move, a policy settles Bob's value with the one from the batch whose answer was lost. Behind the cut, Ada has replaced hers by then.
    const isSettledEarly = (key: string): boolean =>
      this.#losesAnswer && this.#settles && this.#event.startsWith("move") && this.#changed.has(key);
    const compared = KEYS.filter((key) => !refused.some((edit) => edit.key === key) && !isSettledEarly(key));
    const differing = compared
      .filter((key) => region.get(key) !== device.get(key))
      .map((key) => `the region left ${region.get(key)}, and the device ${device.get(key)}, after\n${logOf(key)}`);
    // With a token that its node can use, a counter is a reason, or a settlement while the phone waited for a lost answer. With another,
    // a change is, or an answer that never told of one.
    const hasReason = (key: string): boolean =>
      this.#hasUsableToken
        ? this.#changed.has(key) && (/count|page/.test(key) || (this.#settles && this.#phone.lostPercent > 0))
        : this.#changed.has(key) || this.#phone.lostPercent > 0 || this.#losesAnswer;
    const needless = refused
      .filter(({ key, slug }) => slug !== "seen-lost" || !this.#unseenRemovals.has(key) || !this.#changed.has(key))
      .filter(
        ({ key, slug }) =>
          !(slug.startsWith("seen-") || (this.#losesAnswer && slug === "outcome-unknown")) || !hasReason(key),
      )
      .map(({ key, ops, detail }) => `${JSON.stringify(ops)} is refused (${detail}), after\n${logOf(key)}`);
    const about = `${this.#event} under ${this.#policy}${this.#settles ? " --settle" : ""}`;
    return { about, wrong: [...differing, ...needless], compared: compared.length, refused: refused.length };
  }
}

/** By key, what shows and what stands beside it, in one order. A counter at 0 counts as absent: where a reset meets a delete, a region
 *  leaves such a counter, and a device leaves none. */
function recordsIn(lines: string): Map<string, string> {
  const isZero = (typed: unknown): boolean => Object(typed).type === "counter" && Object(typed).value === 0;
  const inOrder = (_: string, value: unknown): unknown => {
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
    const members = Object.entries(value).filter(([, member]) => !isZero(member));
    return Object.fromEntries(members.sort(([a], [b]) => (a < b ? -1 : 1)));
  };
  const records = lines.split("\n").flatMap((line): [string, string][] => {
    if (line === "") return [];
    const record = JSON.parse(line) as { key: string; value: unknown; siblings?: unknown[] };
    const [shown, siblings = []] = [JSON.stringify(record.value, inOrder), record.siblings];
    if (isZero(record) || shown === "{}") return [];
    return [[record.key, `${shown} beside [${siblings.map((one) => JSON.stringify(one, inOrder)).sort()}]`]];
  });
  return new Map(records);
}
