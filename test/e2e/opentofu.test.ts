import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ClientRecord } from "./client-record.ts";
import { freePorts, RealCluster, until } from "./cluster.ts";
import { missing } from "./faults.ts";

// OpenTofu keeps its state and its lock in a bucket without any setting, by the recipe of the manual. Each turn wants one server more,
// so it adds exactly one if it has read the state of the turn before.

const lacking = missing("tofu");
if (lacking) console.warn(`OpenTofu is skipped: ${lacking} missing`);

const NODES = ["eu", "us", "ap"];
const SLOW = { timeout: 240_000 };
const MANUAL = readFileSync(new URL("../../docs/protocols/object-store.md", import.meta.url), "utf8");
const RECIPE = /```hcl\n(.*?)```/s.exec(MANUAL)?.[1] ?? "";
const SERVERS = 'variable "servers" {}\nresource "terraform_data" "server" { count = var.servers }\n';
const record = new ClientRecord({ of: "S3", name: "OpenTofu", isOfGateway: true });

let cluster: RealCluster;
let ports: number[];
let servers = 0;

const urlOf = (node: string): string => `http://127.0.0.1:${ports[NODES.indexOf(node)]}`;

/** What it printed, also if it failed. It gets no environment but its keys. */
function tofu(folder: string, ...args: string[]): Promise<string> {
  const env = {
    PATH: process.env.PATH,
    HOME: cluster.dir,
    AWS_ACCESS_KEY_ID: "any",
    AWS_SECRET_ACCESS_KEY: "any",
    AWS_EC2_METADATA_DISABLED: "true",
    CHECKPOINT_DISABLE: "1",
    TF_INPUT: "0",
  };
  const options = { env, cwd: join(cluster.dir, `stack-${folder}`), timeout: SLOW.timeout };
  return new Promise((resolve) => {
    execFile("tofu", [...args, "-no-color"], options, (_, stdout, stderr) => resolve(stdout + stderr));
  });
}

async function init(folder: string, node: string, recipe = RECIPE): Promise<void> {
  const path = join(cluster.dir, `stack-${folder}`);
  mkdirSync(path);
  writeFileSync(join(path, "main.tf"), recipe.replace("http://127.0.0.1:9000", urlOf(node)) + SERVERS);
  expect(await tofu(folder, "init")).toContain("successfully initialized");
}

const apply = (folder: string): Promise<string> => tofu(folder, "apply", "-auto-approve", `-var=servers=${servers}`);

async function applyInTurn(...nodes: string[]): Promise<void> {
  for (const node of nodes) {
    servers += 1;
    expect(await apply(node)).toContain("Apply complete! Resources: 1 added, 0 changed, 0 destroyed");
  }
}

describe.skipIf(lacking)("OpenTofu (skipped without tofu)", () => {
  beforeAll(async () => {
    cluster = await RealCluster.make(NODES, { secured: false });
    ports = await freePorts(NODES.length);
    await Promise.all(NODES.map((node, i) => cluster.start(node, { STARLING_S3_BIND: `127.0.0.1:${ports[i]}` })));
    await cluster.founded();
    await until("the bucket is made", async () => (await fetch(`${urlOf("eu")}/state`, { method: "PUT" })).ok, 60_000);
    await cluster.converged();
    await Promise.all([init("eu", "eu"), init("us", "us")]);
    record.version = /\d+\.\d+/.exec(await tofu("eu", "version"))?.[0] ?? null;
  }, SLOW.timeout);
  afterAll(() => cluster.stopAll());

  test("two regions apply in turn while the link between them is cut, and create nothing twice", SLOW, async () => {
    await cluster.network({ cut: [["eu", "us"]] });
    await applyInTurn("eu", "us", "eu");
    await cluster.network({});
    record.works("state and `use_lockfile` from two regions in turn: while the link between them is cut");
  });

  test("they go on while the third node is down", SLOW, async () => {
    const isLinked = async (node: string): Promise<boolean> =>
      (await fetch(`${cluster.node(node).url}/v1/kv/probe/${node}?w=all`, { method: "PUT", body: "" })).ok;
    await until("the link is back", async () => (await isLinked("eu")) && isLinked("us"), 60_000);
    await cluster.kill("ap");
    await applyInTurn("us", "eu");
    record.works("while one node of three is down");
  });

  test("encrypt = true is refused with its name", SLOW, async () => {
    await init("encrypting", "eu", RECIPE.replace("use_lockfile", "encrypt = true\nuse_lockfile"));
    expect((await apply("encrypting")).replaceAll(/\s+/g, " ")).toContain("such as OpenTofu's encrypt");
    record.lacks("`encrypt = true`");
  });
});
