import { present } from "../../../src/kernel/assert.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { engineOf } from "../../../src/replica/documents/engines.ts";
import { connect } from "../../api/redis/cluster.ts";
import type { Conversation } from "../../api/redis/resp.ts";
import type { SimCluster } from "../cluster.ts";
import { Phone } from "../phone.ts";

// The three interfaces of one node: HTTP, the Redis port and an offline device.

/** Database 0 of the Redis port, so that all three interfaces reach the same records. */
export const BUCKET = "redis";
export const HOUR_MS = 3_600_000;

// A library can't be imported in virtual time.
await engineOf("yjs");

export const wallMs = (cluster: SimCluster): number => present(cluster.member("eu").node, "eu runs").clock.wallMs();

export interface HttpReply {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
}

export interface Clients {
  readonly cluster: SimCluster;
  readonly redis: Conversation;
  readonly phone: Phone;
  http(method: string, path: string, body?: string, headers?: Record<string, string>): Promise<HttpReply>;
}

/** @param device a number that no other device of the cluster has */
export async function clientsAt(cluster: SimCluster, node: string, device = 0): Promise<Clients> {
  const phone = new Phone({ cluster, bucket: BUCKET, nodes: [node], rng: seededRng(device) });
  await phone.load();
  return {
    cluster,
    phone,
    redis: await connect(cluster, node),
    async http(method, path, body, headers = {}) {
      const typed =
        body === undefined ? { headers } : { body, headers: { "content-type": "application/json", ...headers } };
      const response = await cluster.request(node, { method, path, ...typed });
      return { status: response.status, headers: response.headers, text: await response.text() };
    },
  };
}

/** Connects the device until it has sent its edits and has received its node's records. */
export async function syncDevice({ cluster, phone }: Clients): Promise<void> {
  phone.connect();
  const isSynced = (): boolean => phone.copy.status === "live" && phone.copy.unsent.length === 0;
  await cluster.until(isSynced, 300_000, "the device has sent its edits");
  for (let version = -1; version !== phone.copy.version; await cluster.kernel.sleep(1_000)) ({ version } = phone.copy);
  phone.disconnect();
}

const lasting = (ms: number | null): string => (ms === null ? "" : ` for ${Math.round(ms / HOUR_MS)} h`);

export const withoutTtl = (result: string): string => result.replace(/ for \d+ h$/, "");

/** The value and its TTL in whole hours, as in `6 for 5 h`. */
export async function readOverHttp({ cluster, http }: Clients, key: string, route = "kv"): Promise<string> {
  const { status, headers, text } = await http("GET", `/v1/${route}/${BUCKET}/${key}`);
  if (status === 404) return "absent";
  if (status !== 200) throw new Error(`GET ${key}: ${status} ${text}`);
  const expires = headers.get("starling-expires");
  return text + lasting(expires === null ? null : Date.parse(expires) - wallMs(cluster));
}

const READ_COMMANDS: Readonly<Record<string, string>> = { "+string": "GET", "+hash": "HGETALL", "+set": "SMEMBERS" };

/** The same as a Redis client sees it. For example, the counter 6 and the map of `$value` 5 and `$count` 1 are equal. */
export async function readOverRedis({ redis }: Clients, key: string): Promise<string> {
  const [type, ttlMs] = await redis.pipeline(`TYPE ${key}`, `PTTL ${key}`);
  if (type === "+none") return "absent";
  const value = await redis.send(`${READ_COMMANDS[String(type)]} ${key}`);
  return JSON.stringify(value) + lasting(ttlMs === -1 ? null : Number(ttlMs));
}
