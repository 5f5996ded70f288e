import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { ALLOCATOR_VARIABLES } from "../../src/runtime/config/allocator.ts";
import { MAIN, until } from "./cluster.ts";
import { type DevCluster, freeBase, startDev } from "./dev-cluster.ts";

// What `npm start` and `starling tour` do, on free ports and in a folder of its own.

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const folder = mkdtempSync(join(tmpdir(), "starling-dev-"));
const data = join(folder, "data");
let base = 0;

beforeAll(async () => {
  if (!existsSync(MAIN)) spawnSync(process.execPath, [join(ROOT, "bin/setup.mjs"), "--dev"], { stdio: "inherit" });
  base = await freeBase();
});

afterAll(() => {
  // Only after a failed test is there anything left.
  for (const { pid } of ourProcesses()) process.kill(pid, "SIGKILL");
  rmSync(folder, { recursive: true, force: true });
});

/** Every process, of any parent, that works in our folder. */
function ourProcesses(): { pid: number; args: string }[] {
  return allProcesses().filter(({ args }) => args.includes(folder));
}

function allProcesses(): { pid: number; args: string }[] {
  if (existsSync("/proc/self/cmdline"))
    return readdirSync("/proc").flatMap((name) =>
      /^\d+$/.test(name) ? [{ pid: Number(name), args: commandLine(name) }] : [],
    );
  const { stdout } = spawnSync("ps", ["-A", "-o", "pid=,args="], { encoding: "utf8" });
  return stdout.split("\n").map((line) => ({ pid: Number.parseInt(line, 10), args: line }));
}

function commandLine(pid: string): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, "utf8").replaceAll("\0", " ");
  } catch {
    return ""; // it ended between the listing and this look
  }
}

/** A dev cluster on this file's data and ports. */
function start(command: string, ...args: string[]): Promise<DevCluster> {
  return startDev(command, [...args, "--data", data, "--ports", String(base)]);
}

function starling(...args: string[]): { code: number | null; stdout: string; stderr: string } {
  const { status, stdout, stderr } = spawnSync(process.execPath, [MAIN, ...args], { encoding: "utf8", cwd: folder });
  return { code: status, stdout, stderr };
}

async function readAll(urls: readonly string[], path: string): Promise<string[]> {
  return Promise.all(urls.map(async (url) => (await fetch(url + path)).text()));
}

async function pingRedis(url: string): Promise<string> {
  const { hostname, port } = new URL(url);
  const socket = connect(Number(port), hostname);
  socket.write("*1\r\n$4\r\nPING\r\n");
  return String(await once(socket, "data").finally(() => socket.destroy()));
}

async function expectNothingRuns(): Promise<void> {
  await until("no process is left", async () => ourProcesses().length === 0, 20_000);
}

describe("a dev cluster", () => {
  test("three regions answer, Ctrl-C leaves no process, and the next start has the data, also under the rules of Windows", async () => {
    const first = await start(process.execPath, MAIN, "dev");
    expect(first.urls.length).toBe(3);
    expect(await Promise.all(first.redisUrls.map(pingRedis))).toEqual(Array(3).fill("+PONG\r\n"));
    expect(
      ourProcesses().filter(({ args }) => args.includes("semi-space")),
      "nodes with a larger heap",
    ).toEqual([]);
    if (existsSync("/proc/self/environ")) {
      const nodes = ourProcesses().filter(({ args }) => args.includes("node.toml"));
      expect(nodes).toHaveLength(3);
      for (const { pid } of nodes)
        for (const [name, value] of Object.entries(ALLOCATOR_VARIABLES))
          expect(readFileSync(`/proc/${pid}/environ`, "utf8").split("\0")).toContain(
            `${name}=${process.env[name] ?? value}`,
          );
    }
    const [eu, us] = first.urls;
    await fetch(`${eu}/v1/kv/demo/greeting`, { method: "PUT", body: "hello from eu" });
    await until(
      "everywhere",
      async () => (await readAll(first.urls, "/v1/kv/demo/greeting")).every((v) => v === "hello from eu"),
      20_000,
    );

    const again = starling("dev", "--data", data, "--ports", String(base));
    expect(again).toMatchObject({ code: 1, stderr: expect.stringContaining("this dev cluster runs already") });
    const busy = starling("dev", "--data", join(folder, "other"), "--ports", String(base + 10));
    expect(busy).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(`port ${base + 10} on 127.0.0.1, eu's client port, is in use`),
    });

    first.child.kill("SIGINT");
    expect(await first.ended).toBe(0);
    expect(ourProcesses()).toEqual([]);

    const second = await start(process.execPath, "--require", join(ROOT, "test/e2e/like-windows.cjs"), MAIN, "dev");
    const upload = await fetch(`${us}/v1/files/demo/a`, { method: "PUT", body: new Uint8Array(100_000) });
    expect(upload.ok).toBe(true);
    expect(await readAll(second.urls, "/v1/kv/demo/greeting")).toEqual(Array(3).fill("hello from eu"));
    expect((await fetch(`${us}/v1/kv/demo/greeting`, { method: "PUT", body: "hello from us" })).status).toBe(204);
    second.child.kill("SIGTERM");
    expect(await second.ended).toBe(0);
    expect(readdirSync(join(data, "us", "commits")), "what a clean stop leaves").toEqual(["lock.db"]);
    expect(ourProcesses()).toEqual([]);
  });

  test("has the newest feature level from the first response of a new node on", async () => {
    const args = [MAIN, "dev", "--fresh", "--yes", "--data", data, "--ports", String(base)];
    const supervisor = spawn(process.execPath, args, { stdio: "ignore" });
    const firstResponseAt = async (port: number): Promise<unknown> => {
      for (;;) {
        const response = await fetch(`http://127.0.0.1:${port}/cluster/upgrade`).catch(() => null);
        if (response) return response.json();
        await sleep(20);
      }
    };
    try {
      const responses = await Promise.all([base, base + 10, base + 20].map(firstResponseAt));
      for (const response of responses) expect(response).toMatchObject({ featureLevel: LEVEL_KNOWN });
    } finally {
      supervisor.kill();
    }
    await expectNothingRuns();
  }, 120_000);

  test("that is killed outright takes its nodes with it", async () => {
    const { child, ended } = await start(process.execPath, MAIN, "dev");
    expect(ourProcesses().length).toBe(4);
    child.kill("SIGKILL");
    await ended;
    await expectNothingRuns();
  });

  test("started by npm start ends when only npm is told to", async () => {
    const { child, ended } = await start("npm", "start", "--silent", "--");
    child.kill("SIGTERM");
    await ended;
    await expectNothingRuns();
  });
});

describe("a node that was started with a channel", () => {
  // At once the channel is gone before the node has loaded what listens for its end; later the event comes.
  test.each([0, 3_000])("stops when that closes, after %i ms", async (afterMs) => {
    const any = "127.0.0.1:0";
    const args = ["node", "--client.bind", any, "--gossip.bind", any, "--peer.bind", any];
    const child = spawn(process.execPath, [MAIN, ...args, "--node.data_dir", join(folder, `alone-${afterMs}`)], {
      stdio: ["ignore", "ignore", "ignore", "ipc"],
    });
    const ended = new Promise<number | null>((resolve) => child.once("exit", resolve));
    await new Promise((resolve) => setTimeout(resolve, afterMs));
    child.disconnect();
    expect(await ended).toBe(0);
  });
});

describe("the tour", () => {
  test("holds all its claims, twice in a row, and says so when one does not hold", async () => {
    const { child, urls, ended } = await start(process.execPath, MAIN, "dev", "--fresh", "--yes");
    const [eu] = urls;
    for (const _run of ["first", "second"]) {
      const tour = starling("tour", "--limit", "400", "--json", "--node", String(eu));
      expect(tour).toMatchObject({ code: 0 });
      const { ok, claims } = JSON.parse(tour.stdout) as { ok: boolean; claims: { claim: string }[] };
      expect(ok).toBe(true);
      expect(claims.map(({ claim }) => claim)).toContain("each node lists exactly one conflict, with the same id");
    }
    const ap = ourProcesses().find(({ args }) => args.includes(join(data, "ap", "node.toml")));
    process.kill(ap?.pid ?? 0, "SIGKILL");
    const failed = starling("tour", "--limit", "400", "--json", "--node", String(eu));
    expect(failed.code).not.toBe(0);
    expect(failed.stderr).toContain("starling: ");
    child.kill("SIGINT");
    expect(await ended).toBe(0);
    await expectNothingRuns();
  });
});
