import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { checkPortsFree } from "../../src/cli/demo/dev-cluster.ts";
import { parseLatency } from "../../src/cli/demo/dev-command.ts";
import { ensurePlan, nodeToml, readPlan } from "../../src/cli/demo/dev-plan.ts";
import {
  makeOwnCluster,
  mustBeFresh,
  ownCluster,
  readOwnCluster,
  saveConfirmedCluster,
  saveOtherMembers,
  saveOwnCluster,
} from "../../src/cli/node/cluster-file.ts";
import { lastRunOfEmptyDir, lastRunPath, saveLastRun } from "../../src/cli/node/last-run.ts";
import { makeConfig, type OwnCluster } from "../../src/runtime/config/config.ts";
import { resolveSettings } from "../../src/runtime/config/resolve.ts";

const SALT = "00112233445566778899aabbccddeeff";
let folder = "";
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "starling-cli-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

describe("a single node's own cluster", () => {
  test("is made once, and only the owner may read it", () => {
    const data = join(folder, "data");
    const made = ownCluster(data);
    expect(made.salt.length).toBe(16);
    expect(ownCluster(data)).toEqual(made);
    expect(statSync(join(data, "cluster.json")).mode & 0o777).toBe(0o600);
    expect(ownCluster(join(folder, "other")).id).not.toBe(made.id);
  });

  test("reads back as it was kept: a founder's, a member's, and one of an earlier version", () => {
    const member = { ...makeOwnCluster("birds"), role: "member", seeds: ["10.0.0.1:7002"] } as const;
    expect(readOwnCluster(folder)).toBeNull();
    for (const own of [makeOwnCluster(), makeOwnCluster("birds"), member]) {
      saveOwnCluster(folder, own);
      expect(readOwnCluster(folder)).toEqual(own);
    }
    writeFileSync(join(folder, "cluster.json"), `{"id":"old","salt":"${SALT}"}`);
    expect(readOwnCluster(folder)).toMatchObject({ id: "old", name: null, role: "founder", seeds: [] });
  });

  test("is made or joined only where no node has lived", () => {
    expect(() => mustBeFresh(join(folder, "none"), "take another")).not.toThrow();
    writeFileSync(join(folder, "starling.toml"), "");
    expect(() => mustBeFresh(folder, "take another")).not.toThrow();
    writeFileSync(join(folder, "data.db"), "");
    expect(() => mustBeFresh(folder, "take another")).toThrow(/data\.db exists: .* Take another/);
    saveOwnCluster(folder, makeOwnCluster("birds"));
    expect(() => mustBeFresh(folder, "take another")).toThrow(/founded a cluster already \(birds\): take another/);
  });

  test("is not made beside the data of a node whose settings named its cluster", () => {
    for (const file of ["data.db", "consensus.sqlite"]) {
      const data = join(folder, file);
      mkdirSync(data);
      writeFileSync(join(data, file), "");
      expect(() => ownCluster(data)).toThrow(/data is fine.*Start the node with the cluster\.id, cluster\.salt/);
      expect(readdirSync(data)).toEqual([file]);
    }
  });

  test("is what the cluster confirmed of the settings, for a start without them", () => {
    const start = (text: string, own: OwnCluster | null) => {
      const file = { path: "node.toml", text: `[node]\ndata_dir = ${JSON.stringify(folder)}\n${text}` };
      return makeConfig(resolveSettings({ file, environment: new Map(), flags: new Map() }).values, own);
    };
    const named = `[gossip]\nlabel = "l"\n[cluster]\nid = "c"\nsalt = "${SALT}"\nseeds = ["10.0.0.1:7002"]\n`;
    const config = start(`${named}bootstrap_expect = 3`, null);
    // What an earlier version wrote beside the data when the settings were forgotten.
    saveOwnCluster(folder, makeOwnCluster());
    saveConfirmedCluster(config);
    expect(statSync(join(folder, "cluster.json")).mode & 0o777).toBe(0o600);
    const { id, salt, seeds } = config.cluster;
    const later = start("", readOwnCluster(folder));
    expect(later.cluster).toMatchObject({ id, salt, seeds, start: { kind: "joined" } });
    expect(later.gossip.label).toBe("l");
    expect(start('[gossip]\nlabel = "new"', readOwnCluster(folder)).gossip.label).toBe("new");
    saveConfirmedCluster(start(named.replace('"l"', '""').replace("seeds", "bootstrap_expect = 1\nseeds"), null));
    expect(readOwnCluster(folder)).toMatchObject({ role: "member", label: "l" });
  });

  test("that is damaged is refused, never replaced", () => {
    ownCluster(folder);
    const path = join(folder, "cluster.json");
    const odd = [
      '"role":"guest"',
      '"label":7',
      '"name":""',
      '"name":7',
      '"seeds":"here"',
      '"seeds":[7]',
      '"seeds":["nowhere"]',
    ];
    const others = odd.map((field) => `{"id":"x","salt":"${SALT}",${field}}`);
    const texts = ["", "{}", "[]", "null", '{"id":"x","salt":"00"}', `{"id":"","salt":"${SALT}"}`, ...others];
    for (const text of texts) {
      writeFileSync(path, text);
      expect(() => ownCluster(folder)).toThrow(/is damaged.*restore it from a backup/);
      expect(readFileSync(path, "utf8")).toBe(text);
    }
  });
});

describe("what is kept of who else is in the cluster", () => {
  const ME = { node: "us", cluster: "birds" };
  const seeds = ["10.0.0.1:7002"];

  test("makes the node of an empty directory wait, unless it was alone", () => {
    const data = join(folder, "data");
    expect(lastRunOfEmptyDir(data)).toBeNull();
    saveLastRun(data, { ...ME, others: ["10.0.0.1:7001"] });
    expect(lastRunOfEmptyDir(data)).toEqual({ ...ME, others: ["10.0.0.1:7001"], hadDisk: false });
    saveLastRun(data, { ...ME, others: [] });
    expect([lastRunOfEmptyDir(data), existsSync(lastRunPath(data))]).toEqual([null, true]);
    saveLastRun(data, { ...ME, cluster: null, others: ["http://10.0.0.1:7001"] });
    expect(lastRunOfEmptyDir(data)).toMatchObject({ cluster: null });
    for (const text of ["", "[]", "null", '{"node":7}', '{"node":"us","cluster":"birds"}']) {
      writeFileSync(lastRunPath(data), text);
      expect(lastRunOfEmptyDir(data)).toBeNull();
    }
  });

  test("speaks against it, too, where the directory was a disk's root and isn't now", () => {
    const data = join(folder, "data");
    writeFileSync(lastRunPath(data), JSON.stringify({ ...ME, others: [], hadDisk: true }));
    expect(lastRunOfEmptyDir(data)).toMatchObject(ME);
  });

  test("makes a member of a founder, which waits for the others should its log be lost, and a founder of who is left", () => {
    const own = makeOwnCluster("birds");
    saveOtherMembers(folder, { count: 1, gossip: seeds });
    expect(readOwnCluster(folder)).toBeNull();
    saveOwnCluster(folder, own);
    saveOtherMembers(folder, { count: 1, gossip: seeds });
    expect(readOwnCluster(folder)).toEqual({ ...own, role: "member", seeds });
    saveOtherMembers(folder, { count: 0, gossip: [] });
    expect(readOwnCluster(folder)).toEqual(own);
    const named = { ...own, role: "member", seeds: ["dns://birds.example.com:7002"] } as const;
    saveOwnCluster(folder, named);
    saveOtherMembers(folder, { count: 1, gossip: seeds });
    expect(readOwnCluster(folder)).toEqual(named);
  });
});

describe("the plan of a dev cluster", () => {
  test("keeps cluster, salt and ports from start to start", () => {
    expect(readPlan(folder)).toBeNull();
    const plan = ensurePlan(folder, 7101);
    expect(
      plan.nodes.map(({ id, clientPort, gossipPort, peerPort }) => [id, clientPort, gossipPort, peerPort]),
    ).toEqual([
      ["eu", 7101, 7102, 7103],
      ["us", 7111, 7112, 7113],
      ["ap", 7121, 7122, 7123],
    ]);
    expect(ensurePlan(folder, null)).toEqual(plan);
    const moved = ensurePlan(folder, 7201);
    expect(moved).toMatchObject({ clusterId: plan.clusterId, salt: plan.salt, basePort: 7201 });
    expect(ensurePlan(folder, null).basePort).toBe(7201);
    expect(statSync(join(folder, "dev.json")).mode & 0o777).toBe(0o600);
  });

  test("gives each node a configuration that is accepted and that agrees on the cluster", () => {
    const plan = ensurePlan(folder, null);
    const configs = plan.nodes.map((node) => {
      const file = { path: "node.toml", text: nodeToml(plan, node) };
      const { values } = resolveSettings({ file, environment: new Map(), flags: new Map() });
      return makeConfig(values, null);
    });
    expect(configs.map(({ node }) => node.region)).toEqual(["eu", "us", "ap"]);
    expect(configs.every((config) => config.dev)).toBe(true);
    expect(new Set(configs.map(({ cluster }) => JSON.stringify(cluster))).size).toBe(1);
    expect(configs[0]?.cluster.owners.map(({ peer }) => peer?.port)).toEqual([7003, 7013, 7023]);
    expect(configs.map(({ settings }) => settings["redis.bind"]?.port)).toEqual([7004, 7014, 7024]);
    expect(configs[0]?.cluster.seeds).toEqual(["127.0.0.1:7002", "127.0.0.1:7012", "127.0.0.1:7022"]);
    expect(configs[1]?.node.dataDir).toBe(join(folder, "us"));
  });

  test("a folder with quotes and backslashes in its name is still one folder", () => {
    const odd = join(folder, 'a "b" \\c');
    const plan = ensurePlan(odd, null);
    const [node] = plan.nodes;
    const file = { path: "node.toml", text: node ? nodeToml(plan, node) : "" };
    const { values } = resolveSettings({ file, environment: new Map(), flags: new Map() });
    expect(values["node.data_dir"]).toBe(join(odd, "eu"));
  });

  test("a damaged plan is refused with the way out", () => {
    writeFileSync(join(folder, "dev.json"), "{");
    expect(() => ensurePlan(folder, null)).toThrow(/dev.json is damaged: .*--fresh/);
  });

  test.each([0, 80, 65_513, Number.NaN, 7001.5])("base port %d is refused", (port) => {
    expect(() => ensurePlan(folder, port)).toThrow(/--ports needs the first port/);
  });
});

describe("what dev is told", () => {
  test("latencies are pairs of regions with milliseconds", () => {
    expect(parseLatency("eu-us=80, eu-ap=160ms")).toEqual({ "eu-us": 80, "eu-ap": 160 });
    for (const text of ["", "eu=80", "eu-us", "eu-us=-1", "eu-us=80;us-ap=1"])
      expect(() => parseLatency(text)).toThrow(/--latency needs pairs/);
  });

  test("a port in use is named, with whose it would have been and what to do", async () => {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const address = server.address();
    const port = typeof address === "object" && address !== null ? address.port : 0;
    const wanted = [{ host: "127.0.0.1", port, udp: true, what: "eu's client port" }];
    await expect(checkPortsFree(wanted, "Take others.")).rejects.toThrow(
      `TCP port ${port} on 127.0.0.1, eu's client port, is in use. Take others.`,
    );
    await new Promise((resolve) => server.close(resolve));
    await expect(checkPortsFree(wanted, "")).resolves.toBeUndefined();
  });
});
