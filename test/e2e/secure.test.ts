import { cpSync, existsSync, readFileSync, statSync } from "node:fs";
import { request } from "node:https";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { EMPTY_BYTES } from "../../src/kernel/bytes.ts";
import { type Log, parseAddress } from "../../src/runtime/env/env.ts";
import { makeRealEnv } from "../../src/runtime/env/real/env.ts";
import { dial } from "../../src/runtime/transport/dial.ts";
import { makeHello } from "../../src/runtime/transport/handshake.ts";
import { certificatesIn, isFor } from "../../src/security/pki/certificates.ts";
import { ANSWER_MS, freePorts, json, STARTED, until } from "./cluster.ts";
import { pause } from "./faults.ts";
import { LifeCluster, type LifeNode, put, QUICK } from "./life.ts";
import { answered } from "./secure-gossip.ts";

// Three nodes at addresses of their own, one authority, and nothing copied by hand.

const CANARY = "canary-in-the-coal-mine";
/** The pause of the background clients between two rounds of requests. */
const LOAD_PAUSE_MS = 100;
const cluster = new LifeCluster(false); // it is secured below, as its reader would do it
/** All that passed the peer port of us, both ways. */
const overheard: Buffer[] = [];
const proxy = createServer((near) => {
  const far = connect(usPeer, "127.0.2.2");
  for (const [from, to] of [
    [near, far],
    [far, near],
  ] as const)
    from
      .on("data", (bytes: Buffer) => {
        overheard.push(bytes);
        to.write(bytes);
      })
      .on("error", () => to.destroy())
      .on("end", () => to.end());
});
/** Data of ap from before it was removed. */
const asleep = join(cluster.dir, "asleep");
let usPeer = 0;
let authority = "";

/** @param at the last byte of its address */
async function add(id: string, at: number, ...more: string[]): Promise<LifeNode> {
  const [client = 0, gossip = 0, peer = 0] = await freePorts(3);
  const host = `127.0.2.${at}`;
  const bind = ["--client.bind", `${host}:${client}`, "--gossip.bind", `${host}:${gossip}`];
  const open = ["--security.clients", "open"];
  const made = await cluster.add(id, [...bind, ...open, "--peer.bind", `${host}:${peer}`, ...more]);
  if (id === "us") usPeer = peer;
  const node = { ...made, url: `https://${host}:${client}`, gossip: `${host}:${gossip}` };
  cluster.nodes.set(id, node);
  return node;
}

async function start(id: string, more: readonly string[] = []): Promise<LifeNode> {
  const node = cluster.node(id);
  const before = node.said.length;
  cluster.spawn(node, more);
  await until(`${id} has started`, async () => node.said.includes(STARTED, before), ANSWER_MS);
  return node;
}

/** What `starling` prints that trusts the authority. */
async function printed(node: LifeNode, ...args: string[]): Promise<string> {
  return (await cluster.printed(null, "--node", node.url, "--ca", authority, ...args)).trim();
}

function ask(
  node: LifeNode,
  method: string,
  path: string,
  body?: string,
  ca = readFileSync(authority),
): Promise<{ status: number; text: string }> {
  return new Promise((resolve, reject) => {
    const options = { method, ca, headers: { "content-type": "application/json" } };
    const asked = request(`${node.url}${path}`, options, (answer) => {
      let text = "";
      answer.on("data", (part) => {
        text += part;
      });
      answer.on("end", () => resolve({ status: answer.statusCode ?? 0, text }));
    });
    asked.on("error", reject).end(body);
  });
}

interface SecurityView {
  readonly gossipKeys: { readonly next: string | null; readonly last: string | null };
  readonly nodes: readonly { readonly id: string; readonly current: boolean }[];
}

/** Asks until the answer is as it should be. */
function securityAt(node: LifeNode, path: string, body?: string, isSo = (_: SecurityView) => true): Promise<void> {
  const isDone = async (): Promise<boolean> => {
    // Who has just woken shows its old certificate for a moment.
    const answer = await ask(node, body ? "POST" : "GET", `/cluster/security${path}`, body).catch(() => null);
    return answer?.status === 200 && isSo(JSON.parse(answer.text));
  };
  return until(`${node.id} answers ${path} ${body}`, isDone, 20_000);
}

/** Clients that write and read all the time, and know the authority as it was when they began. */
class Load {
  rounds = 0;
  readonly #failed: string[] = [];
  readonly #ca = readFileSync(authority);
  #isOver = false;
  readonly #running: Promise<void>;

  constructor(nodes: readonly LifeNode[]) {
    this.#running = this.#run(nodes);
  }

  async #run(nodes: readonly LifeNode[]): Promise<void> {
    while (!this.#isOver) {
      this.rounds += 1;
      await Promise.all(nodes.map((node) => this.#askBoth(node)));
      await pause(LOAD_PAUSE_MS);
    }
  }

  async #askBoth(node: LifeNode): Promise<void> {
    const path = `/v1/kv/load/${node.id}`;
    for (const [method, body] of [["PUT", String(this.rounds)], ["GET"]] as const) {
      const failed = (error: Error): { status: number; text: string } => ({ status: 0, text: error.message });
      const { status, text } = await ask(node, method, path, body, this.#ca).catch(failed);
      if (status !== 204 && status !== 200) this.#failed.push(`${method} ${status} ${text}`);
    }
  }

  /** @returns what failed */
  async end(): Promise<readonly string[]> {
    this.#isOver = true;
    await this.#running;
    return this.#failed;
  }
}

/** Says hello at a node's peer port as ap, with these files. */
async function asOldMember(files: string, { flags }: LifeNode): Promise<unknown> {
  const silent: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silent };
  const [pem, ca] = [join(files, "node.pem"), join(files, "authority.crt")];
  const env = makeRealEnv({ log: silent, tls: { cert: pem, key: pem, ca } });
  const address = parseAddress(flags[flags.lastIndexOf("--peer.bind") + 1] ?? "");
  const parts = {
    cluster: { id: "", salt: EMPTY_BYTES },
    node: { id: "ap", region: "ap" },
    layout: { partitionBits: 0, leafBits: 0 },
  };
  const hello = { ...makeHello(parts, env.sha256), traffic: "delta" } as const;
  return dial({ env, address, node: "eu", hello, heartbeatMs: 1_000, handlers: { onClose() {} } });
}

async function letIn(id: string, at: LifeNode): Promise<LifeNode> {
  const node = cluster.node(id);
  await securityAt(cluster.node("eu"), ""); // a new cluster agrees on its authority some time after its start
  const token = await printed(cluster.node("eu"), "token", "create", "--join");
  await cluster.printed(null, "join", new URL(at.url).host, "--token", token, ...node.flags);
  // Otherwise it couldn't come back if it stopped at once and the authority changed.
  await securityAt(at, "", undefined, ({ nodes }) => nodes.some((one) => one.id === id && one.current));
  await start(id);
  const isActive = async (): Promise<boolean> => {
    const { config } = JSON.parse((await ask(node, "GET", "/v1/config")).text);
    return config?.members[id]?.state === "active";
  };
  await until(`${id} is active`, isActive, 30_000);
  return node;
}

const says = (node: LifeNode, text: RegExp): Promise<void> =>
  until(`${node.id} says ${text}`, async () => text.test(node.said), 30_000);

beforeAll(async () => {
  const [port = 0] = await freePorts(1);
  await new Promise<void>((resolve) => void proxy.listen(port, "127.0.2.9", resolve));
  const eu = await add("eu", 1);
  authority = join(eu.dataDir, "security/authority.crt");
  await cluster.printed(null, "init", "--secure", "--cluster.name", "birds", ...eu.flags);
  await start("eu");
  const isQuick = async (): Promise<boolean> =>
    (await ask(eu, "PUT", "/v1/config/autopilot", JSON.stringify(QUICK))).status === 200;
  await until("autopilot is quick", isQuick, 20_000);
  await add("us", 2, "--peer.advertise", `127.0.2.9:${port}`);
  await add("ap", 3);
  await letIn("us", eu);
});
afterAll(async () => {
  await cluster.stopAll();
  proxy.close();
});

describe("a cluster with an authority of its own", () => {
  test("a member that doesn't keep the authority lets a node in, too; keys are for their owner's eyes", async () => {
    const ap = await letIn("ap", cluster.node("us"));
    for (const file of ["node.pem", "gossip.keys"])
      expect(statSync(join(ap.dataDir, "security", file)).mode & 0o777).toBe(0o600);
  });

  test("a node that clients call by another name than before gets a certificate for that", async () => {
    const ap = cluster.node("ap");
    await cluster.kill("ap", "SIGTERM");
    await start("ap", ["--client.names", "ap.example"]);
    const pem = (): string => readFileSync(join(ap.dataDir, "security/node.pem"), "utf8");
    await until("it has one", async () => isFor(["ap.example"], certificatesIn(pem())[0] ?? ""), 20_000);
  });

  test("what is written in one region is read in another, and nobody on the way can read it", async () => {
    const [eu, us] = [cluster.node("eu"), cluster.node("us")];
    expect((await ask(eu, "PUT", "/v1/kv/b/k", JSON.stringify(CANARY))).status).toBe(204);
    await until("us has it", async () => (await ask(us, "GET", "/v1/kv/b/k")).text === `"${CANARY}"`, 20_000);
    const bytes = Buffer.concat(overheard);
    expect(bytes.length).toBeGreaterThan(CANARY.length);
    expect(bytes.includes("canary")).toBe(false);
  });

  test("health and metrics say when the certificate expires", async () => {
    const eu = cluster.node("eu");
    const { checks } = JSON.parse((await ask(eu, "GET", "/cluster/health")).text);
    const detail = expect.stringMatching(/^valid until 20\d\d-/);
    expect(checks).toContainEqual({ name: "certificate", ok: true, detail });
    const [, seconds] =
      /^starling_certificate_expires_seconds (\d+)$/m.exec((await ask(eu, "GET", "/metrics")).text) ?? [];
    expect(Number(seconds)).toBeGreaterThan(Date.now() / 1_000);
  });

  test("authority, certificates and gossip's key change under load, and a member that slept comes back by itself", async () => {
    const [eu, us, ap] = ["eu", "us", "ap"].map((id) => cluster.node(id)) as [LifeNode, LifeNode, LifeNode];
    const oldFiles = join(cluster.dir, "old");
    // Whoever votes can issue certificates, so us can begin all this, too.
    const mayIssue = async (): Promise<boolean> => {
      const { nodes } = JSON.parse((await ask(eu, "GET", "/cluster/nodes")).text);
      return nodes.every(({ role }: { role: string }) => role === "voter");
    };
    await until("all three vote", mayIssue, 20_000);
    const load = new Load([eu, us]);
    await cluster.kill("ap");
    cpSync(join(ap.dataDir, "security"), oldFiles, { recursive: true });
    const before = [eu.said.length, us.said.length];
    for (const what of ["gossip-key", "certificates", "authority"])
      await securityAt(us, "/rotate", JSON.stringify({ what }));
    await securityAt(eu, "/finalize", "{}"); // refused until both have new certificates
    const isDone = (view: SecurityView): boolean =>
      view.gossipKeys.next === null &&
      view.gossipKeys.last === null &&
      view.nodes.every(({ id, current }) => current || id === "ap");
    await securityAt(eu, "", undefined, isDone);
    // The node uses the new gossip key already.
    expect(JSON.parse((await ask(eu, "POST", "/v1/reload")).text)).toMatchObject({ changed: [], waiting: [] });
    const isRefused = (): Promise<boolean> =>
      asOldMember(oldFiles, eu).then(
        () => false,
        (error: Error) => /certificate is not of the authority that this node trusts/.test(error.message),
      );
    await until("a copy of its old files is worth nothing", isRefused, 10_000);
    const keysIn = (folder: string): string[] => readFileSync(join(folder, "gossip.keys"), "utf8").trim().split(",");
    const keys = keysIn(join(eu.dataDir, "security"));
    expect(await answered(eu.gossip, keys, keys)).toEqual({ udp: true, tcp: true });
    const isForgotten = async (): Promise<boolean> => {
      const { udp, tcp } = await answered(eu.gossip, keysIn(oldFiles), keys);
      return !udp && !tcp;
    };
    await until("gossip's old key opens nothing", isForgotten, 10_000);
    await start("ap");
    await securityAt(ap, "", undefined, ({ nodes }) => nodes.every(({ current }) => current));
    expect(await load.end()).toEqual([]);
    const isThere = async (): Promise<boolean> => (await ask(ap, "GET", "/v1/kv/load/eu")).text === String(load.rounds);
    await until("ap has what was written meanwhile", isThere, 20_000);
    const said = [eu, us].map(({ said: all }, i) => all.slice(before[i]));
    expect(said.join("").match(/"member":"(?:eu|us)","event":"gossip.member-dead"/g)).toBeNull();
  });

  test("a node with a certificate of another authority is refused, and both sides say why", async () => {
    const [eu, eel] = [cluster.node("eu"), await add("eel", 4)];
    await cluster.printed(null, "init", "--secure", "--cluster.name", "fish", ...eel.flags);
    // It knows all but the authority.
    const { id, salt } = JSON.parse(readFileSync(join(eu.dataDir, "cluster.json"), "utf8"));
    const peer = eu.flags[eu.flags.lastIndexOf("--peer.bind") + 1];
    const named = ["--cluster.id", id, "--cluster.salt", salt, "--cluster.owners", `eel/eel,eu/eu@${peer}`];
    await start("eel", named);
    await says(eel, /its certificate is not of the authority that this node trusts/);
    await says(eu, /the caller ended the TLS handshake: .* doesn't trust this node's certificate/);
    await cluster.kill("eel");
  });

  test("a former member is refused, though its certificate is good", async () => {
    const [eu, ap] = [cluster.node("eu"), cluster.node("ap")];
    await cluster.kill("ap");
    cpSync(ap.dataDir, asleep, { recursive: true });
    const remove = ["cluster", "remove", "ap", "--cluster", "birds"];
    await until(
      "it is removed",
      async () => (await cluster.starling(null, "--node", eu.url, "--ca", authority, ...remove)).code === 0,
      60_000,
    );
    await start("ap");
    await says(eu, /ap is no member of birds any more \(removed, by /);
    await until("it has ended", async () => ap.process === null, 30_000);
  });

  test("one that slept through a change of authority, too, finds out, and says so", async () => {
    const [eu, ap] = [cluster.node("eu"), cluster.node("ap")];
    await securityAt(eu, "/rotate", '{"what":"authority"}');
    await securityAt(eu, "/finalize", "{}");
    const before = ap.said.length;
    await start("ap", ["--node.data_dir", asleep]);
    const trusted = readFileSync(join(asleep, "security/authority.crt"));
    const why = "ap is no longer a member of birds: it was removed or replaced while it was down";
    // Usually the rotation of certificates finds out. If the committed state arrives first, the wording differs.
    const wordings = [why, "ap is no member of birds: stop it", "ap is no member of birds any more (removed, by "];
    const hasWording = (text: string): boolean => wordings.some((wording) => text.includes(wording));
    const isSaid = async (): Promise<boolean> =>
      hasWording((await ask(ap, "GET", "/cluster/health", undefined, trusted)).text);
    await until("its health says so", isSaid, 30_000);
    await until("it has ended", async () => ap.process === null, 30_000);
    expect(ap.said.slice(before)).toSatisfy(hasWording);
  });
});

describe("a cluster that began in plain text", () => {
  const plain = new LifeCluster(false);
  afterAll(() => plain.stopAll());

  test("gets certificates while it runs, node by node, and then takes nothing else", async () => {
    const eu = await plain.found("eu");
    await plain.autopilot(eu);
    const us = await plain.join("us", eu);
    const at = { ...us, url: us.url.replace("http:", "https:") };
    // Whoever is up takes a write: there is always one, and plain text is good enough until the end.
    const failed: string[] = [];
    const write = async (): Promise<void> => {
      const tries = await Promise.allSettled([eu, us].map((node) => put(node, "k", 1)));
      if (!tries.some((one) => one.status === "fulfilled" && one.value === 204)) failed.push(JSON.stringify(tries));
    };
    let isOver = false;
    const load = (async () => {
      while (!isOver) {
        await write();
        await pause(LOAD_PAUSE_MS);
      }
    })();
    const post = async (path: string): Promise<boolean> =>
      (await fetch(`${eu.url}/cluster/security${path}`, json("POST", {}))).ok;
    expect(await post("")).toBe(true);
    const hasFiles = (node: LifeNode): boolean => existsSync(join(node.dataDir, "security/node.pem"));
    await until("both have certificates", async () => hasFiles(eu) && hasFiles(us), 20_000);
    expect(await post("/finalize")).toBe(false); // both still speak in plain text
    for (const id of ["us", "eu"]) {
      await plain.kill(id, "SIGTERM");
      await plain.start(id);
      await until(`${id} is ready`, () => plain.isReady(plain.node(id)), 20_000);
    }
    await until("plain text may end", () => post("/finalize"), 20_000);
    isOver = true;
    await load;
    expect(failed).toEqual([]);
    const isRefused = async (): Promise<boolean> => (await fetch(`${us.url}/health/live`)).status === 400;
    await until("plain text is refused", isRefused, 30_000);
    const ca = readFileSync(join(eu.dataDir, "security/authority.crt"));
    expect((await ask(at, "GET", "/v1/kv/b/k", undefined, ca)).text).toBe("1");
    const { checks } = JSON.parse((await ask(at, "GET", "/cluster/health", undefined, ca)).text);
    expect(checks).toContainEqual({ name: "links", ok: true, detail: "all up" });
  });
});
