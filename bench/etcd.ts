import { spawn } from "node:child_process";
import { join } from "node:path";
import { connectGrpc, field } from "./grpc.ts";
import { versionOf } from "./machine.ts";
import { answers, Member, somePort } from "./member.ts";
import type { System } from "./system.ts";
import { afterAll } from "./workloads.ts";

/** Throws if etcd is missing. */
export function etcdVersion(): string {
  return versionOf("etcd", "etcd-server").replace(" Version:", "");
}

/** Members of one etcd cluster as processes of their own on loopback, with empty data below `dir`. Heartbeats and elections
 *  at etcd's defaults, 100 ms and 1 s; so is its fsync for each commit. */
export async function withEtcd<T>(
  dir: string,
  names: readonly string[],
  run: (members: Member[]) => Promise<T>,
): Promise<T> {
  const base = somePort(10_000);
  const client = (i: number): string => `http://127.0.0.1:${base + 10 * i}`;
  const peer = (i: number): string => `http://127.0.0.1:${base + 10 * i + 1}`;
  const members: Member[] = [];
  try {
    for (const [i, name] of names.entries()) {
      const options = {
        name,
        "data-dir": join(dir, `etcd-${base}-${name}`),
        "listen-client-urls": client(i),
        "advertise-client-urls": client(i),
        "listen-peer-urls": peer(i),
        "initial-advertise-peer-urls": peer(i),
        "initial-cluster": names.map((each, k) => `${each}=${peer(k)}`).join(","),
        "heartbeat-interval": "100",
        "election-timeout": "1000",
        "log-level": "error",
      };
      const args = Object.entries(options).flatMap(([option, value]) => [`--${option}`, value]);
      members.push(new Member(name, client(i), () => spawn("etcd", args, { stdio: "ignore" })));
    }
    for (const { url } of members) await answers(`${url}/health`);
    return await run(members);
  } finally {
    await Promise.all(members.map((member) => member.stop()));
  }
}

interface Status {
  readonly header: { readonly member_id: string };
  readonly leader: string;
  readonly dbSizeInUse: string;
}

async function statusOf({ url }: Member): Promise<Status> {
  return (await (await fetch(`${url}/v3/maintenance/status`, { method: "POST", body: "{}" })).json()) as Status;
}

/** etcd over gRPC, as its own clients use it. The leader takes all requests. */
export async function etcdOf(members: readonly Member[]): Promise<System> {
  const statuses = await Promise.all(members.map(statusOf));
  const leader = members[statuses.findIndex(({ header, leader }) => header.member_id === leader)];
  if (!leader) throw new Error("etcd has no leader");
  return {
    name: "etcd",
    processes: members,
    async connect() {
      const { call, close } = await connectGrpc(leader.url);
      const kv = (method: string, ...fields: Buffer[]) => call(`/etcdserverpb.KV/${method}`, Buffer.concat(fields));
      return {
        put: (key, value) => kv("Put", field(1, key), field(2, value)),
        get: (key) => kv("Range", field(1, key)),
        scan: (prefix, limit) => kv("Range", field(1, prefix), field(2, afterAll(prefix)), field(3, limit)),
        close,
      };
    },
    async storedBytes() {
      const bytes = Number((await statusOf(leader)).dbSizeInUse);
      return { firstDay: bytes, later: bytes };
    },
  };
}
