import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import WebSocket from "ws";
import * as Y from "yjs";
import { type ServedIssuer, serveTrialIssuer, TRIAL_AUDIENCE } from "../../src/cli/demo/trial-issuer.ts";
import { RealCluster, until } from "./cluster.ts";

// One node with a heap of 512 MB. PERSONS_AT_LIMITS=1 is the acceptance run: it has the manual's limits, needs Linux and 11,000 open
// files, and judges the processor time of each turn of the event loop.

const IS_AT_LIMITS = process.env.PERSONS_AT_LIMITS === "1";
const TURN_MS_MAX = 100;
const PATIENT = { timeout: IS_AT_LIMITS ? 900_000 : 180_000 };
const AT_ONCE = IS_AT_LIMITS ? 100 : 10;
const sized = (count: number): number => (IS_AT_LIMITS ? count : AT_ONCE);

let cluster: RealCluster;
let served: ServedIssuer;
let url: string;
let adminToken: string;
let turns: string;
/** How far the clock of the node is ahead. */
let aheadS = 0;

beforeAll(async () => {
  cluster = await RealCluster.make(["n"], { secured: false });
  served = await serveTrialIssuer(0, "limits");
  turns = join(cluster.dir, "turns");
  const loaded = ["clock-jump", ...(IS_AT_LIMITS ? ["turn-meter"] : [])]
    .map((name) => `--import ${new URL(`../../dist/test/e2e/${name}.child.js`, import.meta.url)}`)
    .join(" ");
  const node = await cluster.start("n", {
    STARLING_SECURITY_CLIENTS: "tokens",
    STARLING_LIMITS_CONNECTIONS: "11000",
    NODE_OPTIONS: `--max-old-space-size=512 ${loaded}`,
    TURNS_FILE: turns,
  });
  url = node.url;
  await until("the node is ready", async () => (await fetch(`${url}/health/ready`)).ok, PATIENT.timeout);
  adminToken = readFileSync(join(node.dataDir, "admin-token"), "utf8").trim();
  await giveRole("first", 1);
  const trust = { url: served.issuer.url, audiences: [TRIAL_AUDIENCE], roles: ["staff"], skewMs: 0 };
  await admin("PUT", "issuers/firm", trust);
  await admin("PUT", "tables/notes", { bucket: "app", columns: [{ name: "v", type: "text", path: [] }], indexes: [] });
  await until("the table is built", async () => (await admin("GET", "tables")).includes('"ready"'), PATIENT.timeout);
}, PATIENT.timeout);

afterAll(async () => {
  await served.close();
  await cluster.stopAll();
});

const headersOf = (token: string) => ({ authorization: `Bearer ${token}`, "content-type": "application/json" });

async function admin(method: string, path: string, body?: unknown): Promise<string> {
  const answer = await fetch(`${url}/v1/${path}`, {
    method,
    headers: headersOf(adminToken),
    body: JSON.stringify(body),
  });
  const text = await answer.text();
  if (!answer.ok) throw new Error(`${method} ${path}: ${text}`);
  return text;
}

/** Lets all persons read the keys under `shared`, and write those of their groups. */
function giveRole(shared: string, patterns: number): Promise<string> {
  const own = Array.from({ length: patterns }, (_, n) => ({ verb: "write", keyPattern: `t${n}/{groups}/` }));
  const grants = [{ verb: "read", keyPattern: `${shared}/` }, ...own].map((one) => ({ ...one, bucketPrefix: "app" }));
  return admin("PUT", "roles/staff", { grants });
}

/** Resolves when the node refuses the tokens that were made so far. */
async function endTokens(): Promise<void> {
  const headers = headersOf(served.issuer.token("probe", { exp: Math.floor(Date.now() / 1_000) + aheadS + 3_600 }));
  cluster.signal("n", "SIGUSR2");
  aheadS += 7_200;
  await expect.poll(async () => (await fetch(`${url}/v1/tables`, { headers })).status, PATIENT).toBe(401);
}

/** The longest turn of the node in each phase of a test. */
class Phases {
  #worstMs = 0;

  async run(name: string, work: () => Promise<unknown>): Promise<void> {
    writeFileSync(turns, "");
    const startedMs = performance.now();
    await work();
    await admin("GET", "tables");
    const seconds = Math.ceil((performance.now() - startedMs) / 1_000);
    const longestMs = Math.max(...readFileSync(turns, "utf8").split(" ").map(Number));
    this.#worstMs = Math.max(this.#worstMs, longestMs);
    if (IS_AT_LIMITS)
      console.log(`${name}: ${seconds} s, longest turn ${longestMs} ms of processor time (0: below 20)`);
  }

  judge(): void {
    expect(this.#worstMs).toBeLessThanOrEqual(TURN_MS_MAX);
  }
}

interface Ears {
  onText(text: string): void;
  onEnd(): void;
}

/** One way to follow a key. */
interface Way {
  /** Resolves when the node has sent something, with the function that disconnects. */
  open(token: string, key: string, ears: Ears): Promise<() => void>;
  write(key: string, text: string): Promise<unknown>;
}

function overHttp(method: string, path: string, body?: object): Way {
  return {
    open: (token, _, { onText, onEnd }) =>
      new Promise((resolve, reject) => {
        const asked = request(`${url}/v1/${path}`, { method, headers: headersOf(token), agent: false }, (answer) => {
          answer.setEncoding("utf8").on("data", onText).on("error", reject).on("close", onEnd);
          answer.once("data", (text) =>
            answer.statusCode === 200 ? resolve(() => asked.destroy()) : reject(new Error(text)),
          );
        });
        asked.on("error", reject).end(JSON.stringify(body));
      }),
    write: (key, text) => admin("PUT", `kv/app/${key}`, text),
  };
}

async function editor(token: string, key: string, { onText, onEnd }: Ears): Promise<WebSocket> {
  const socket = new WebSocket(`${url.replace("http", "ws")}/v1/yjs/app/${key}`, { headers: headersOf(token) });
  socket.on("message", (bytes) => onText(String(bytes))).on("close", onEnd);
  await once(socket, "message");
  return socket;
}

const CHANGES = overHttp("GET", "changes?bucket=app&since=now");
const LIVE_QUERY = overHttp("POST", "query?live", { sql: "SELECT key, v FROM notes" });
const EDITOR: Way = {
  async open(token, key, ears) {
    const socket = await editor(token, key, ears);
    return () => socket.terminate();
  },
  async write(key, text) {
    const socket = await editor(adminToken, key, { onText() {}, onEnd() {} });
    onTestFinished(() => socket.terminate());
    const doc = new Y.Doc();
    doc.getText("text").insert(0, text);
    const update = Y.encodeStateAsUpdate(doc);
    socket.send(Uint8Array.of(0, 2, update.length, ...update)); // sync, update, and a length below 128
  },
};

/** Connects persons, and counts what happens to them. */
async function connect(way: Way, key: string, count: number, groupCount: number) {
  const seen = { news: 0, secret: 0, ended: 0 };
  const ears: Ears = {
    onText(text) {
      if (text.includes("the news")) seen.news += 1;
      if (text.includes("a secret")) seen.secret += 1;
    },
    onEnd: () => void seen.ended++,
  };
  const exp = Math.floor(Date.now() / 1_000) + aheadS + 3_600;
  const open = async (person: number): Promise<void> => {
    // No two persons share a rule, and each rule has 40 characters.
    const groups = Array.from({ length: groupCount }, (_, group) => `${person}-${group}`.padStart(36, "g"));
    onTestFinished(await way.open(served.issuer.token(`p${person}`, { groups, exp }), key, ears));
  };
  for (let n = 0; n < count; n += AT_ONCE) await Promise.all(Array.from({ length: AT_ONCE }, (_, i) => open(n + i)));
  return seen;
}

const FEW = { count: sized(10_000), patterns: 1, groups: 2, rules: 3, loss: "the end of all tokens" };
const MANY = { count: sized(3_400), patterns: 4, groups: 100, rules: 401, loss: "a changed role" };

test("a role of 16 rights is tried with many cases, each of which makes 1,600 rules", PATIENT, async () => {
  const list = Array.from({ length: 30 }, (_, n) => n);
  const grants = list.slice(0, 16).map((n) => ({ verb: "read", bucketPrefix: "app", keyPattern: `${n}/{a}/{b}/` }));
  const cases = Array.from({ length: sized(1_000) }, () => ({
    claims: { a: list, b: list },
    verb: "read",
    record: "app/x",
  }));
  const phases = new Phases();
  await phases.run("trying", async () => {
    expect(JSON.parse(await admin("POST", "roles/staff/try", { grants, cases })).cases).toHaveLength(cases.length);
  });
  phases.judge();
});

test.each([
  { name: "editors", way: EDITOR, ...FEW },
  { name: "queries", way: LIVE_QUERY, ...FEW },
  { name: "readers", way: CHANGES, ...FEW },
  { name: "editors", way: EDITOR, ...MANY },
  { name: "queries", way: LIVE_QUERY, ...MANY },
  { name: "readers", way: CHANGES, ...MANY },
])(
  "$count $name with $rules rules hear a write, and none after they have lost the right",
  PATIENT,
  async ({ name, way, count, patterns, groups, rules, loss }) => {
    const [phases, shared] = [new Phases(), `${name}-${rules}`];
    const key = `${shared}/note`;
    await giveRole(shared, patterns);
    let seen = { news: 0, secret: 0, ended: 0 };
    await phases.run("connecting", async () => {
      seen = await connect(way, key, count, groups);
    });
    await phases.run("a new token, and a write that all hear", async () => {
      await admin("POST", "tokens", { roles: ["reader"], label: shared });
      await way.write(key, "the news");
      await expect.poll(() => seen.news, PATIENT).toBe(count);
    });
    expect(seen.ended).toBe(0);
    await phases.run(`${loss}, and a write`, async () => {
      if (loss === "a changed role") await giveRole("other", patterns);
      else await endTokens();
      await way.write(key, "a secret");
      await expect.poll(() => seen.ended, PATIENT).toBe(count);
    });
    expect(seen.secret).toBe(0);
    phases.judge();
  },
);
