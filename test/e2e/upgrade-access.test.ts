import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { AwsClient } from "aws4fetch";
import { expect, onTestFinished, test } from "vitest";
import { serveTrialIssuer, TRIAL_AUDIENCE } from "../../src/cli/demo/trial-issuer.ts";
import { ANSWER_MS, freePorts, json, MAIN, STARTED, until } from "./cluster.ts";
import { earlierRelease, whyNotBuildable } from "./earlier-release.ts";

// A node of 0.2.0 stores roles and tokens. Each caller then sends the same requests to that node and to this version, which must
// respond with the same statuses.

const RELEASE = "082b49f";
const TOKENS = ["--security.clients", "tokens"];

const ROLES = {
  catalogue: ["read:shop"],
  editor: ["write:shop", "policy:shop"],
  own: ["write:notes/{sub}/"],
};

const RECORDS = ["shop/tea", "shoppers/ada", "other/x", "notes/ada/1", "notes/own/1"];
const REQUESTS: readonly (readonly [method: string, path: string, body?: unknown])[] = [
  ...RECORDS.map((record) => ["GET", `/v1/kv/${record}`] as const),
  ...RECORDS.map((record) => ["PUT", `/v1/kv/${record}`, 1] as const),
  ...["shoppers", "other"].map((bucket) => ["PUT", `/v1/policies/${bucket}`, { show: "lww" }] as const),
  ["GET", "/v1/roles"],
];

/** By caller: the status of each request. */
type Statuses = Record<string, Record<string, number>>;

class Site {
  readonly dir = mkdtempSync(join(tmpdir(), "starling-upgrade-access-"));
  readonly backups = join(this.dir, "backups");
  readonly bearers = new Map<string, string | null>([["nobody", null]]);
  readonly signers = new Map<string, AwsClient>();
  readonly #ports: readonly number[];
  #dataDir = join(this.dir, "data");
  #stop = async (): Promise<unknown> => null;

  constructor(ports: readonly number[]) {
    this.#ports = ports;
    onTestFinished(async () => {
      await this.#stop();
      rmSync(this.dir, { recursive: true, force: true });
    });
  }

  get url(): string {
    return `http://127.0.0.1:${this.#ports[0]}`;
  }

  /** Replaces the running node. */
  async start(main: string, ...options: string[]): Promise<void> {
    await this.#stop();
    const binds = ["client", "gossip", "peer", "s3"].flatMap((name, i) => [
      `--${name}.bind`,
      `127.0.0.1:${this.#ports[i]}`,
    ]);
    const args = [main, "node", "--node.data_dir", this.#dataDir, ...binds, ...options];
    const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "pipe"] });
    const ended = once(child, "close");
    this.#stop = () => {
      child.kill("SIGTERM");
      return ended;
    };
    let log = "";
    for (const stream of [child.stdout, child.stderr])
      stream.on("data", (bytes: Buffer) => {
        log += bytes.toString();
      });
    const isReady = async (): Promise<boolean> => log.includes(STARTED) && (await fetch(`${this.url}/health/ready`)).ok;
    await until("the node is ready", isReady, ANSWER_MS, () => expect(child.exitCode, log).toBeNull());
  }

  /** Runs a command as the administrator, and returns its JSON. */
  run(main: string, ...args: string[]): Record<string, string> {
    const token = readFileSync(join(this.#dataDir, "admin-token"), "utf8").trim();
    const env = { ...process.env, STARLING_NODE: this.url, STARLING_TOKEN: token };
    return JSON.parse(execFileSync(process.execPath, [main, "--json", ...args], { env, stdio: "pipe" }).toString());
  }

  /** Starts 0.2.0, and stores the roles, a token for each, and the records. */
  async prepare(release: string): Promise<void> {
    await this.start(release, ...TOKENS, "--backup.to", this.backups);
    for (const [role, rights] of Object.entries(ROLES)) {
      this.run(release, "role", "set", role, ...rights);
      const created = this.run(release, "token", "create", "--role", role, "--label", role);
      const { token: accessKeyId = "", s3Secret: secretAccessKey = "", secret = "" } = created;
      this.bearers.set(`token ${role}`, secret);
      this.signers.set(`token ${role}`, new AwsClient({ accessKeyId, secretAccessKey, service: "s3", retries: 0 }));
    }
    for (const record of RECORDS) this.run(release, "kv", "put", ...record.split(/\/(.*)/, 2), "1");
  }

  async restore(...options: string[]): Promise<void> {
    await this.#stop();
    this.#dataDir = join(this.dir, "restored");
    const restore = ["restore", "--from", this.backups, "--into", this.#dataDir, "--cluster.name", "restored"];
    execFileSync(process.execPath, [MAIN, ...restore, "--tokens", ...options], { stdio: "pipe" });
  }

  async statuses(): Promise<Statuses> {
    const all: Statuses = {};
    for (const [caller, bearer] of this.bearers) {
      const headers: Record<string, string> = bearer === null ? {} : { authorization: `Bearer ${bearer}` };
      const statuses: Record<string, number> = {};
      for (const [method, path, body] of REQUESTS)
        statuses[`${method} ${path}`] = await statusOf(() => fetch(this.url + path, json(method, body, headers)));
      const objects = `http://127.0.0.1:${this.#ports[3]}/shop-files`;
      const signer = this.signers.get(caller);
      statuses.S3 = await statusOf(() => (signer ? signer.fetch(objects) : fetch(objects)));
      all[caller] = statuses;
    }
    return all;
  }
}

/** A node that has just started responds with 503 until it has a leader and the issuer's keys. */
async function statusOf(send: () => Promise<Response>): Promise<number> {
  let status = 0;
  const isFinal = async (): Promise<boolean> => {
    const response = await send();
    await response.arrayBuffer();
    status = response.status;
    return status !== 503;
  };
  await until("the node is available", isFinal, ANSWER_MS);
  return status;
}

async function preparedSite(skip: (why: string) => never): Promise<{ site: Site; release: string }> {
  const why = whyNotBuildable(RELEASE);
  if (why !== null) skip(why);
  const [release, ports] = await Promise.all([earlierRelease(RELEASE), freePorts(4)]);
  const site = new Site(ports);
  await site.prepare(release);
  return { site, release };
}

test("with an issuer, tokens and users keep their rights, and callers without a token have none", async ({ skip }) => {
  const { site, release } = await preparedSite(skip);
  const { issuer, close } = await serveTrialIssuer(0, "upgrade");
  onTestFinished(close);
  const roles = ["--role", "catalogue", "--role", "own"];
  site.run(release, "issuer", "set", "login", "--url", issuer.url, "--audience", TRIAL_AUDIENCE, ...roles);
  site.bearers.set("user ada", issuer.token("ada"));
  const before = await site.statuses();
  expect(before).toMatchObject({
    nobody: { "GET /v1/kv/shop/tea": 401, S3: 403 },
    "token catalogue": { "GET /v1/kv/shoppers/ada": 200, "GET /v1/kv/other/x": 403, S3: 404 },
    "token editor": { "PUT /v1/policies/shoppers": 200, "PUT /v1/policies/other": 403 },
    "token own": { "PUT /v1/kv/notes/own/1": 204, "PUT /v1/kv/notes/ada/1": 403 },
    "user ada": { "PUT /v1/kv/notes/ada/1": 204, "PUT /v1/kv/notes/own/1": 403 },
  });
  site.run(release, "backup", "now");

  await site.start(MAIN, ...TOKENS);
  expect(await site.statuses(), "upgraded").toEqual(before);
  await site.start(MAIN);
  expect(await site.statuses(), "with default settings").toEqual(before);
  await site.start(release, ...TOKENS);
  expect(await site.statuses(), "back at the release").toEqual(before);
  await site.start(MAIN);
  await site.statuses();
  expect(site.run(MAIN, "upgrade", "finalize", "--cluster", "starling")).toMatchObject({ featureLevel: 7 });
  expect(await site.statuses(), "finalized").toEqual(before);
  await expect(site.restore(), "0.2.0 doesn't record whether tokens were required").rejects.toThrow("security.clients");
  await site.restore(...TOKENS);
  await site.start(MAIN);
  expect(await site.statuses(), "restored").toEqual(before);
});

test("without an issuer, a cluster with default settings stays open, and one with tokens closed", async ({ skip }) => {
  const { site, release } = await preparedSite(skip);
  const closed = await site.statuses();
  site.run(release, "backup", "now");
  await site.start(release);
  const open = await site.statuses();
  expect([closed, open].map(({ nobody }) => nobody?.["GET /v1/kv/shop/tea"])).toEqual([401, 200]);

  await site.start(MAIN);
  expect(await site.statuses(), "upgraded").toEqual(open);
  await site.restore(...TOKENS);
  await site.start(MAIN);
  expect(await site.statuses(), "restored").toEqual(closed);
});
