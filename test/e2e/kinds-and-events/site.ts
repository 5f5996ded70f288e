import { writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { expect } from "vitest";
import { Conversation, type Value } from "../../api/redis/resp.ts";
import { ANSWER_MS, freePorts, MAIN, until } from "../cluster.ts";
import type { LifeCluster, LifeNode } from "../life.ts";
import { restoreInProcess } from "../restore-command.ts";

const GATEWAYS = ["s3", "consul", "hkp", "redis"] as const;
type Port = "client" | (typeof GATEWAYS)[number];

export const ENCRYPTED_BUCKET = "secret";

export interface Answer {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
}

/** A node with all gateways, a key file and a place for backups. */
export class Site {
  readonly cluster: LifeCluster;
  readonly node: LifeNode;
  readonly backups: string;
  /** What the commands of an event have printed. */
  said = "";
  readonly #urls: Readonly<Record<string, string>>;

  private constructor(cluster: LifeCluster, node: LifeNode, urls: Readonly<Record<string, string>>) {
    this.cluster = cluster;
    this.node = node;
    this.backups = join(cluster.dir, "backups");
    this.#urls = { ...urls, client: node.url };
  }

  static async add(cluster: LifeCluster, id: string): Promise<Site> {
    const ports = await freePorts(GATEWAYS.length);
    // The last release has no Redis port.
    const known = GATEWAYS.filter((name) => name !== "redis" || cluster.main === MAIN);
    const binds = known.map((name, i) => [name, `127.0.0.1:${ports[i]}`] as const);
    const keyFile = join(cluster.dir, "keys");
    writeFileSync(keyFile, `${ENCRYPTED_BUCKET} ${Buffer.alloc(32, 7).toString("base64")}\n`, { mode: 0o600 });
    const node = await cluster.add(id, [
      ...binds.flatMap(([name, at]) => [`--${name}.bind`, at]),
      // The rows plant an issuer, and send no token.
      "--security.clients",
      "open",
      "--security.key_file",
      keyFile,
      "--backup.to",
      join(cluster.dir, "backups"),
    ]);
    return new Site(cluster, node, Object.fromEntries(binds.map(([name, at]) => [name, `http://${at}`])));
  }

  async start(): Promise<this> {
    await this.cluster.start(this.node.id);
    const isInOrder = async (): Promise<boolean> =>
      (await this.cluster.isReady(this.node)) && (await this.ask("GET /v1/config?consistent")).status === 200;
    await until(`${this.node.id} is ready`, isInOrder, 3 * ANSWER_MS);
    return this;
  }

  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    await this.cluster.kill(this.node.id, signal);
  }

  /** @param request such as `GET /v1/config`, or `s3 GET /box` for a gateway
   *  @param body JSON, unless it is text or bytes */
  async ask(request: string, body?: unknown, headers: Record<string, string> = {}): Promise<Answer> {
    const [path = "", method = "", port = "client"] = request.split(" ").reverse();
    const isRaw = typeof body === "string" || body instanceof Buffer;
    const response = await fetch(`${this.#urls[port as Port]}${path}`, {
      method,
      headers: { ...(body !== undefined && !isRaw && { "content-type": "application/json" }), ...headers },
      ...(body !== undefined && { body: isRaw ? (body as string) : JSON.stringify(body) }),
    });
    const text = Buffer.from(await response.arrayBuffer()).toString("latin1");
    return { status: response.status, headers: response.headers, text };
  }

  /** Sends commands to the Redis port, and resolves with their replies. */
  async redis(...commands: string[]): Promise<Value[]> {
    const { hostname, port } = new URL(this.#urls.redis ?? "");
    const socket = connect(Number(port), hostname);
    const conversation = new Conversation((bytes) => socket.write(bytes));
    socket.on("data", (bytes: Buffer) => conversation.onData(bytes)).on("error", () => conversation.onClose());
    return conversation.pipeline(...commands).finally(() => socket.destroy());
  }

  /** Like `ask`, for a request that must succeed. */
  async must(request: string, body?: unknown, headers?: Record<string, string>): Promise<Answer> {
    const answer = await this.ask(request, body, headers);
    expect(answer.status, `${request}: ${answer.text}`).toBeLessThan(300);
    return answer;
  }

  // biome-ignore lint/suspicious/noExplicitAny: rows pick what they need from answers of many forms
  async json(request: string): Promise<any> {
    return JSON.parse((await this.ask(request)).text);
  }

  /** Runs a command at this node, and returns its exit code. */
  async tries(...args: string[]): Promise<number | null> {
    const { code, stdout, stderr } = await this.cluster.starling(this.node, ...args);
    this.said += stdout + stderr;
    return code;
  }

  /** Removes a member that has just been stopped. */
  async remove(id: string): Promise<void> {
    const { name } = (await this.json("GET /v1/config")).config.cluster;
    await this.must(`POST /cluster/nodes/${id}/remove?evenAlive`, { cluster: name });
  }

  async restoreBucket(bucket: string, at: string): Promise<void> {
    const args = ["--from", this.backups, "--at", at, "--bucket", bucket, "--yes"];
    const { code, stdout, stderr } = await restoreInProcess({ STARLING_NODE: this.node.url }, args);
    this.said += stdout + stderr;
    expect(code, `restore of ${bucket}: ${stdout}${stderr}`).toBe(0);
  }

  async run(...args: string[]): Promise<void> {
    const from = this.said.length;
    expect(await this.tries(...args), `${args.join(" ")}: ${this.said.slice(from)}`).toBe(0);
  }
}

export async function founded(cluster: LifeCluster): Promise<Site> {
  const site = await Site.add(cluster, "eu1");
  await site.run("init", "--node.data_dir", site.node.dataDir);
  return site.start();
}

export async function joined(first: Site, id: string): Promise<Site> {
  const site = await Site.add(first.cluster, id);
  await first.run("join", first.node.url, "--token", await first.cluster.token(first.node), ...site.node.flags);
  await site.start();
  await first.cluster.isActive(id, site.node);
  await first.run("wait", id);
  return site;
}
