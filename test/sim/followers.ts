import type { Asker } from "./asker.ts";
import type { Written } from "./checkers/disk-state.ts";
import type { Violations } from "./checkers/history.ts";
import type { NodeSpec, SimCluster } from "./cluster.ts";
import { type Customer, opsPath, recordPath } from "./customer.ts";
import { sendJson } from "./homes.ts";
import type { ClientResponse } from "./http.ts";
import { pick } from "./workload.ts";

/** What `starling join --follower` asks. */
export async function askToFollow(
  c: SimCluster,
  { name: id, region }: NodeSpec,
  more: object = {},
): Promise<ClientResponse> {
  const [at = ""] = c.names;
  const { secret: token } = JSON.parse(await (await sendJson(c, at, "POST", "/cluster/tokens", {})).text());
  return sendJson(c, at, "POST", "/cluster/join", { token, node: { id, region }, follower: true, ...more });
}

export async function joinFollower(c: SimCluster, spec: NodeSpec, more: object = {}): Promise<void> {
  const response = await askToFollow(c, spec, more);
  const text = await response.text();
  if (response.status !== 201) throw new Error(`${spec.name} can't follow: ${text}`);
  const { version, upstreams } = JSON.parse(text);
  c.addFollower(spec, { version, upstreams });
  await startFollower(c, spec.name);
}

export async function startFollower(c: SimCluster, name: string): Promise<void> {
  c.start(name);
  await c.until(() => c.member(name).running?.replica.readiness.check(true).ready ?? false, 60_000, `${name} is ready`);
}

const EDGE = "edge";
const THINK_MS = 200;
/** Enough partitions for session tokens to leave some out. */
const KEYS = Array.from({ length: 24 }, (_, i) => `edge.${i}`);

/** One session that adds elements at a follower and at members, and reads them at the follower, which crashes, loses its disk, and is cut off with its region. In the end
 *  the follower must have exactly the owners' data. */
export class EdgeClient implements Customer {
  readonly #asker: Asker;
  readonly #confirmed: { readonly name: string; readonly key: string }[] = [];
  readonly #missing: { readonly name: string; readonly text: string }[] = [];
  #session: Record<string, string> = {};

  constructor(asker: Asker) {
    this.#asker = asker;
  }

  async prepare(): Promise<void> {
    const { cluster, rng, nodes } = this.#asker;
    const isLed = (name: string): boolean => cluster.member(name).running?.plane.readiness().ready ?? false;
    await cluster.until(() => cluster.names.every(isLed), 60_000, "a leader");
    await joinFollower(cluster, { name: EDGE, region: cluster.member(pick(nodes, rng)).spec.region });
  }

  async work(untilMs: number): Promise<void> {
    const { cluster, rng } = this.#asker;
    for (let i = 0; cluster.kernel.nowMs < untilMs; i++) {
      await cluster.kernel.sleep(1 + rng.below(THINK_MS));
      if (rng.below(20) === 0) this.#trouble();
      await this.#write(`at-edge.${i}`);
      await this.#read();
    }
  }

  #trouble(): void {
    const { cluster, rng } = this.#asker;
    cluster.crash(EDGE, pick(["process", "machine"] as const, rng));
    if (rng.below(3) === 0) cluster.wipe(EDGE);
    cluster.start(EDGE);
  }

  async #write(name: string): Promise<void> {
    const { rng, nodes } = this.#asker;
    const key = pick(KEYS, rng);
    const headers = { ...this.#session, "starling-reason": name, "idempotency-key": name };
    const ask = { method: "POST", path: opsPath(key), headers, body: { ops: [{ op: "add", elements: [name] }] } };
    const answer = await this.#asker.once(rng.below(2) === 0 ? EDGE : pick(nodes, rng), ask);
    const session = answer?.status === 200 && answer.headers.get("starling-session");
    if (!session) return;
    this.#session = { "starling-session": session };
    this.#confirmed.push({ name, key });
  }

  async #read(): Promise<void> {
    if (this.#confirmed.length === 0) return;
    const { name, key } = pick(this.#confirmed.slice(-12), this.#asker.rng);
    const path = `${recordPath(key)}?r=session`;
    const answer = await this.#asker.once(EDGE, { method: "GET", path, headers: this.#session });
    if (answer?.status !== 200 && answer?.status !== 404) return;
    if (!answer.text.includes(`"${name}"`)) this.#missing.push({ name, text: `GET ${path} at ${EDGE} lacks ${name}` });
    const session = answer.headers.get("starling-session");
    if (session) this.#session = { "starling-session": session };
  }

  async check(violations: Violations): Promise<void> {
    const { cluster } = this.#asker;
    for (const { name, text } of this.#missing)
      if (!this.#asker.replicas.excuseRequest("session-read-misses", name)) violations.add("followers follow", text);
    const why = (): string | null => cluster.whyNotConverged([...cluster.names, EDGE], Number.POSITIVE_INFINITY);
    await cluster
      .until(() => why() === null, 60_000, "")
      .catch(() => this.#keepsLostWrites() || violations.add("followers follow", String(why())));
  }

  /** True if the follower has all that the owners have, and differs from them only by lost writes. It sends such writes back from its
   *  log, so the log must be missing one of them. */
  #keepsLostWrites(): boolean {
    const { cluster, replicas } = this.#asker;
    const [edge, owner] = [EDGE, cluster.names[0] ?? ""].map((name) => cluster.member(name).running?.replica.status());
    const belowLog: Written[] = [];
    for (const { partition, vector, digest, floor } of edge?.partitions ?? []) {
      const wanted = owner?.partitions[partition];
      if (!wanted || !vector.reaches(wanted.vector)) return false;
      const ahead = vector.missingFrom(wanted.vector);
      if (ahead.length === 0 && digest !== wanted.digest) return false;
      for (const { actor, from } of ahead) {
        const write = replicas.everywhere.ledger.written.get(`${partition}/${actor}:${from + 1}`);
        if (!write?.lost) return false;
        if (floor.seq(actor) > from) belowLog.push(write);
      }
    }
    return belowLog.filter((write) => replicas.excuses.forLost("follower-keeps-lost-write", write)).length > 0;
  }
}
