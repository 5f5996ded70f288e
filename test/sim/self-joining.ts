import { type BootstrapActions, ClusterDiscovery } from "../../src/cluster/bootstrap/discovery.ts";
import { Invitations } from "../../src/cluster/bootstrap/invitations.ts";
import type { Wait } from "../../src/cluster/bootstrap/wait.ts";
import { fromHex } from "../../src/kernel/bytes.ts";
import { parseRegion } from "../../src/kernel/ids.ts";
import { waitAtStartup } from "../../src/node/startup-wait.ts";
import type { OwnCluster } from "../../src/runtime/config/config.ts";
import type { Config } from "../../src/runtime/config/types.ts";
import { SimCluster } from "./cluster.ts";
import type { SimNode } from "./env.ts";

const SECRET = "a secret that all nodes of the simulation share";
const CLIENT_PORT = 7001;
const JOIN_MS = 10_000;

/** Three machines whose nodes have one secret and a list of each other, and nothing else. A process without a cluster waits for one as
 *  main.ts lets it; only the files of its data directory are played. */
export class SelfJoining {
  readonly cluster: SimCluster;
  /** What stands in the `cluster.json` of each data directory. */
  readonly own = new Map<string, OwnCluster>();
  /** The ids of all clusters that were ever founded. */
  readonly founded: string[] = [];
  readonly #expected: readonly string[];
  /** Lasts longer than a data directory, as a backup does. */
  objection: string | null = null;

  constructor(seed: number, secretOf: (name: string) => string = () => SECRET) {
    this.cluster = new SimCluster({
      seed,
      config: (config, name) => this.#configOf(config, name),
      extras: (env) => ({ invitations: new Invitations(env, () => SECRET) }),
    });
    this.#expected = this.cluster.names;
    this.#secretOf = secretOf;
  }

  readonly #secretOf: (name: string) => string;

  #configOf(config: Config, name: string): Config {
    const own = this.own.get(name);
    if (!own) return config;
    const { id, role, seeds, salt } = own;
    const owners = role === "founder" ? [{ id: config.node.id, region: config.node.region }] : [];
    const start = { kind: role === "founder" ? "alone" : "joined" } as const;
    return { ...config, cluster: { ...config.cluster, id, salt, seeds, owners, start } };
  }

  /** Starts a process, as `starling node` does. */
  start(name: string): void {
    if (this.own.has(name)) {
      this.cluster.start(name);
      return;
    }
    const member = this.cluster.member(name);
    const node = this.cluster.kernel.makeEnv({ ...member.spec, host: member.host });
    member.node = node;
    member.running = null;
    const found = waitAtStartup({
      config: this.cluster.config(name),
      env: node.env,
      wait: this.#search(name, node),
      stopped: new Promise(() => {}),
    });
    void found.then(() => {
      node.crash();
      this.cluster.start(name);
    });
  }

  /** Ends a process, whatever it does. */
  crash(name: string): void {
    this.cluster.crash(name);
  }

  /** Its next process finds an empty data directory. */
  empty(name: string): void {
    this.crash(name);
    this.cluster.wipe(name);
    this.own.delete(name);
  }

  #search(name: string, node: SimNode): Wait<OwnCluster> {
    const { env } = node;
    const secret = (): string => this.#secretOf(name);
    const expected = this.#expected.map((one) => ({
      name: one,
      address: { host: this.cluster.member(one).host, port: CLIENT_PORT },
    }));
    const search = new ClusterDiscovery({
      self: name,
      cluster: null,
      before: null,
      startsNewCluster: false,
      env,
      secret,
      expected,
      ways: this.#waysOf(name, node),
    });
    return {
      why: () => search.why,
      poll: async () => ((await search.runRound()) ? (this.own.get(name) ?? null) : null),
      open: {
        invitations: new Invitations(env, secret),
        respond: (question) => search.respond(question),
      },
    };
  }

  #waysOf(name: string, node: SimNode): BootstrapActions {
    const { kernel } = this.cluster;
    const { region } = this.cluster.member(name).spec;
    const headers = { "content-type": "application/json" };
    /** Whoever asks is part of the process: what comes after its end is heard by nobody. */
    const post = async (
      host: string,
      path: string,
      body: string | Uint8Array,
      timeoutMs = JOIN_MS,
    ): Promise<Uint8Array | null> => {
      const to = { host, port: CLIENT_PORT };
      const request = { method: "POST", path, headers, body: typeof body === "string" ? body : new Uint8Array(body) };
      const answer = await kernel
        .httpFetch(to, request, { from: region, timeoutMs })
        .then(async (response) => (response.ok ? new Uint8Array(await response.arrayBuffer()) : null))
        .catch(() => null);
      return node.alive ? answer : new Promise(() => {});
    };
    return {
      ask: ({ host }, question, timeoutMs) => post(host, "/cluster/invite", question, timeoutMs),
      join: async ({ host }, token, replace) => {
        const asked = { token, node: { id: name, region }, ...(replace !== null && { replace }) };
        const answer = await post(host, "/cluster/join", JSON.stringify(asked));
        if (!answer) throw new Error(`${host} didn't let ${name} in`);
        const { cluster, seeds } = JSON.parse(new TextDecoder().decode(answer));
        this.own.set(name, { ...cluster, salt: fromHex(cluster.salt), role: "member", seeds });
      },
      found: async () => {
        const id = `founded by ${parseRegion(region)}, ${this.founded.length + 1}`;
        this.founded.push(id);
        this.own.set(name, {
          id,
          salt: node.env.secretBytes(16),
          name: "test",
          role: "founder",
          seeds: [],
          label: "",
        });
      },
      lookBack: async () => this.objection,
    };
  }

  /** True once all run, agree on one cluster, and it can lose any one of them. */
  areReady(): boolean {
    const members = [...this.cluster.members.values()];
    return members.every(
      ({ running }) => running?.replica.status().ready && running.plane.status().voters.length === members.length,
    );
  }
}
