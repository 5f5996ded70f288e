import { type ChildProcess, execFile, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ClientRecord } from "./client-record.ts";
import { ANSWER_MS, freePorts, RealCluster, until } from "./cluster.ts";
import { missing } from "./faults.ts";
import { FOLDER, NPM_NEEDS, redisClient } from "./redis/libraries.ts";

// The Express application of examples/sessions runs in three regions, each with its own process and node. While eu is cut off, its node
// is killed under load and started again. Each test continues where the one before it ended.

const REGIONS = ["eu", "us", "ap"] as const;
type Region = (typeof REGIONS)[number];
const CUT: [string, string][] = [
  ["eu", "us"],
  ["eu", "ap"],
];
const SHORT_TTL_S = 3_600;
/** How many visitors click at once while the node is killed. */
const VISITORS = 8;

const run = promisify(execFile);
const example = (name: string): string =>
  readFileSync(new URL(`../../examples/sessions/${name}`, import.meta.url), "utf8");
const dependenciesIn = (manifest: string): Record<string, string> => JSON.parse(manifest).dependencies;

const needs = { ...NPM_NEEDS, "valkey-cli": "valkey-server of conda-forge" };
const lacking = missing(...Object.keys(needs));
if (lacking) console.warn(`Express is skipped: ${lacking} missing (install: ${Object.values(needs).join(", ")})`);
const record = new ClientRecord(redisClient("connect-redis"));

let cluster: RealCluster;
const applications: ChildProcess[] = [];
const ports = new Map<Region, { redis: number; web: number }>();
const cookies = new Map<string, string>();

function startNode(region: Region): Promise<unknown> {
  return cluster.start(region, { STARLING_REDIS_BIND: `127.0.0.1:${ports.get(region)?.redis}` });
}

/** The example's source is evaluated in the folder that has the libraries. */
async function startApplication(region: Region): Promise<void> {
  const { redis, web } = ports.get(region) ?? {};
  const env = { ...process.env, REDIS_URL: `redis://127.0.0.1:${redis}`, PORT: String(web), SESSION_SECRET: "trial" };
  const args = ["--input-type=module", "--eval", example("server.mjs")];
  applications.push(spawn(process.execPath, args, { cwd: FOLDER, env, stdio: "ignore" }));
  await untilServing(region);
}

function untilServing(region: Region): Promise<void> {
  return until(`${region} serves`, async () => (await visit(region, "GET", "/likes")).status === 200, ANSWER_MS);
}

/** A user keeps the first cookie, also after signing out, as a second tab or a thief would. */
async function visit(
  region: Region,
  method: string,
  path: string,
  user = "",
): Promise<{ status: number; body: unknown }> {
  const headers = { cookie: cookies.get(user) ?? "" };
  const response = await fetch(`http://127.0.0.1:${ports.get(region)?.web}${path}`, { method, headers });
  if (user && !cookies.has(user)) cookies.set(user, response.headers.get("set-cookie")?.split(";")[0] ?? "");
  const text = await response.text();
  return { status: response.status, body: response.status === 200 ? JSON.parse(text) : null };
}

async function signIn(region: Region, user: string): Promise<void> {
  expect((await visit(region, "POST", `/sign-in/${user}`, user)).status).toBe(204);
}

async function signOut(region: Region, user: string): Promise<void> {
  expect((await visit(region, "POST", "/sign-out", user)).status).toBe(204);
}

/** The users whom this region knows. Asking touches their sessions. */
async function signedInAt(region: Region): Promise<unknown[]> {
  const responses = await Promise.all([...cookies.keys()].map((user) => visit(region, "GET", "/me", user)));
  expect(responses.filter(({ status }) => status !== 200 && status !== 401)).toEqual([]);
  return responses.flatMap(({ body }) => body ?? []);
}

/** Sends a command about a user's session, past the application. */
async function atSession(region: Region, user: string, command: string, ...args: string[]): Promise<string> {
  const key = `sess:${/=s%3A([^.]+)/.exec(cookies.get(user) ?? "")?.[1]}`;
  const port = String(ports.get(region)?.redis);
  return (await run("valkey-cli", ["-h", "127.0.0.1", "-p", port, command, key, ...args])).stdout.trim();
}

async function likeEverywhere(times: number): Promise<void> {
  const likes = REGIONS.flatMap((region) => Array.from({ length: times }, () => visit(region, "POST", "/likes")));
  expect((await Promise.all(likes)).filter(({ status }) => status !== 200)).toEqual([]);
}

async function likesAt(region: Region): Promise<number> {
  return (await visit(region, "GET", "/likes")).body as number;
}

describe.skipIf(lacking !== "")("an Express application in three regions", () => {
  /** The increments that eu has applied in the test of the kill. */
  let duringKill = 0;

  beforeAll(async () => {
    const installed = dependenciesIn(readFileSync(`${FOLDER}package.json`, "utf8"));
    expect(installed).toMatchObject(dependenciesIn(example("package.json")));
    record.version = installed["connect-redis"] ?? null;
    cluster = await RealCluster.make(REGIONS, { secured: false });
    for (const region of REGIONS) {
      const [redis = 0, web = 0] = await freePorts(2);
      ports.set(region, { redis, web });
    }
    await Promise.all(REGIONS.map(startNode));
    await cluster.founded();
    await Promise.all(REGIONS.map(startApplication));
  });
  afterAll(async () => {
    for (const application of applications) application.kill("SIGKILL");
    await cluster?.stopAll();
  });

  it("knows its users in each region", async () => {
    await signIn("eu", "ada");
    await signIn("us", "bob");
    await signIn("ap", "cy");
    await likeEverywhere(10);
    await cluster.converged();
    for (const region of REGIONS) expect(await signedInAt(region)).toEqual(["ada", "bob", "cy"]);
    expect(await Promise.all(REGIONS.map(likesAt))).toEqual([30, 30, 30]);
    record.works("users stay signed in when they change region");
  });

  it("keeps serving on both sides of a partition", async () => {
    await cluster.converged();
    // A short TTL shows afterwards that the application has touched the session.
    for (const user of ["bob", "cy"]) expect(await atSession("eu", user, "EXPIRE", String(SHORT_TTL_S))).toBe("1");
    await cluster.converged();
    await cluster.network({ cut: CUT });
    await signOut("eu", "bob");
    await signOut("us", "cy");
    await signIn("eu", "dee");
    await signIn("us", "eve");
    for (const [region, user, known] of [
      ["eu", "cy", ["ada", "cy", "dee"]],
      ["us", "bob", ["ada", "bob", "eve"]],
    ] as const) {
      expect(Number(await atSession(region, user, "TTL"))).toBeLessThanOrEqual(SHORT_TTL_S);
      expect(await signedInAt(region)).toEqual(known);
      expect(Number(await atSession(region, user, "TTL"))).toBeGreaterThan(SHORT_TTL_S);
    }
    await likeEverywhere(10);
    expect(await likesAt("eu")).toBe(40);
    record.differs("during a partition, sign-ins and sign-outs apply only on their own side");
  });

  // node-redis fails the commands that it has sent when the connection breaks, and never repeats them: their outcome is unknown. Later
  // commands wait in its offline queue, and either time out there or are sent once after it reconnects.
  it("loses no acknowledged increment to kill -9, and counts none twice", async () => {
    const counts: number[] = [];
    let [failed, isKilled] = [0, false];
    const like = async (): Promise<void> => {
      const { status, body } = await visit("eu", "POST", "/likes");
      if (status === 200) counts.push(body as number);
      else failed++;
    };
    const keepLiking = async (): Promise<void> => {
      while (!isKilled) await like();
    };
    const visitors = Array.from({ length: VISITORS }, keepLiking);
    await until("eu is under load", async () => counts.length >= 50, ANSWER_MS);
    isKilled = true;
    await cluster.kill("eu");
    const whileDown = Array.from({ length: VISITORS }, like);
    expect(await signedInAt("ap")).toContain("ada");
    await startNode("eu");
    await cluster.network({ cut: CUT });
    await Promise.all([...visitors, ...whileDown]);
    await untilServing("eu");

    // eu is still cut off, so its counter tells how many of the failed requests have counted.
    duringKill = (await likesAt("eu")) - 40;
    expect(new Set(counts).size, "each acknowledged increment has a number of its own").toBe(counts.length);
    expect(duringKill).toBeGreaterThanOrEqual(counts.length);
    expect(duringKill).toBeLessThanOrEqual(counts.length + failed);
    expect(await signedInAt("eu")).toEqual(["ada", "cy", "dee"]);
  });

  it("has all sign-ins, all sign-outs and the exact count after the partition", async () => {
    await likeEverywhere(10);
    await cluster.network({});
    await cluster.converged();
    for (const region of REGIONS) {
      expect(await signedInAt(region), region).toEqual(["ada", "dee", "eve"]);
      expect(await likesAt(region), region).toBe(90 + duringKill);
    }
    record.works("sessions and counters survive a partition and `kill -9`");
    record.works("touching a session in another region doesn't undo a sign-out");
  });

  it("has a session again that was saved concurrently with its sign-out", async () => {
    await cluster.network({ cut: CUT });
    await signOut("eu", "ada");
    // What connect-redis sends for a session that has changed.
    expect(await atSession("us", "ada", "SET", await atSession("us", "ada", "GET"), "EX", "86400")).toBe("OK");
    await cluster.network({});
    await cluster.converged();
    expect(await signedInAt("eu")).toContain("ada");
    record.differs("a session that is changed and saved on one side outlives a sign-out on the other");
  });
});
