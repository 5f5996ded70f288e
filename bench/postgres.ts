import { execFile, spawn, spawnSync } from "node:child_process";
import { chownSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Server } from "./cost.ts";
import type { Load, Measured } from "./load.ts";
import { percentile, versionOf } from "./machine.ts";
import { Member, somePort, until } from "./member.ts";
import { UsageError } from "./plan.ts";
import { POSTGRES_TABLE, POSTGRES_UPSERT } from "./workloads.ts";
import { CONNECTIONS } from "./wrk.ts";

// PostgreSQL at its default settings, which make each commit durable, under the load of pgbench.

/** Debian keeps the server's programs out of PATH. */
const DEBIAN = "/usr/lib/postgresql";
/** Each run of pgbench connects anew, and a new connection fills its caches during its first transactions. */
const COLD_TRANSACTIONS = 10;
const CONNECT_SECONDS_MAX = 15;

const run = promisify(execFile);

function programOf(name: string): string {
  const versions = existsSync(DEBIAN) ? readdirSync(DEBIAN).sort((a, b) => Number(b) - Number(a)) : [];
  return versions.map((version) => join(DEBIAN, version, "bin", name)).find((file) => existsSync(file)) ?? name;
}

/** Throws if a program or the user is missing. */
export function postgresVersion(): string {
  for (const name of ["initdb", "psql", "pgbench"]) versionOf(programOf(name), "postgresql");
  owner();
  return versionOf(programOf("postgres"), "postgresql").replace("postgres (PostgreSQL)", "PostgreSQL");
}

/** PostgreSQL refuses to run as root. */
function owner(): { readonly uid: number; readonly gid: number } | undefined {
  if (process.getuid?.() !== 0) return undefined;
  const idOf = (flag: string): number => {
    const { status, stdout } = spawnSync("id", [flag, "postgres"], { encoding: "utf8" });
    if (status !== 0) throw new UsageError("PostgreSQL doesn't run as root, and there is no user `postgres`");
    return Number(stdout);
  };
  return { uid: idOf("-u"), gid: idOf("-g") };
}

export async function withPostgres<T>(use: (server: Server) => Promise<T>): Promise<T> {
  const dir = mkdtempSync(join(tmpdir(), "starling-bench-postgres-"));
  const [data, port, user] = [join(dir, "data"), String(somePort(6_000)), owner()];
  const address = ["-h", "127.0.0.1", "-p", port];
  const client = [...address, "-U", "postgres"];
  const sql = async (text: string): Promise<void> => void (await run(programOf("psql"), [...client, "-X", "-c", text]));
  let server: Member | undefined;
  try {
    if (user) chownSync(dir, user.uid, user.gid);
    const asOwner = { ...user, cwd: dir };
    // Starling and etcd compare keys byte by byte, too.
    await run(programOf("initdb"), ["--no-sync", "--no-locale", "-A", "trust", "-U", "postgres", data], asOwner);
    server = new Member("PostgreSQL", `postgres://127.0.0.1:${port}`, () =>
      spawn(programOf("postgres"), ["-D", data, ...address, "-k", ""], { ...asOwner, stdio: "ignore" }),
    );
    const hasTable = (): Promise<boolean> =>
      sql(POSTGRES_TABLE).then(
        () => true,
        () => false, // nobody listens yet
      );
    await until("PostgreSQL answers", hasTable);
    return await use({
      name: server.name,
      processes: [server],
      load: (...args) => pgbench(dir, client, ...args),
      flush: () => sql("CHECKPOINT"),
    });
  } finally {
    await server?.stop();
    rmSync(dir, { recursive: true, force: true });
  }
}

async function pgbench(
  dir: string,
  client: readonly string[],
  ...[seconds, onSpawn]: Parameters<Load>
): Promise<Measured> {
  writeFileSync(join(dir, "upsert.sql"), POSTGRES_UPSERT);
  const args = ["-n", "-M", "prepared", "-c", `${CONNECTIONS}`, "-T", `${seconds}`, "-f", "upsert.sql", "--log"];
  const running = run(programOf("pgbench"), [...client, ...args, "postgres"], { cwd: dir });
  onSpawn?.(running.child);
  const { stdout } = await running;
  const requests = Number(/actually processed: (\d+)/.exec(stdout)?.[1]);
  const perSecond = Number(/^tps = ([\d.]+)/m.exec(stdout)?.[1]);
  if (Number.isNaN(requests)) throw new Error(`pgbench printed no figures: ${stdout}`);
  const log = join(dir, `pgbench_log.${running.child.pid}`);
  const latenciesMs = readFileSync(log, "utf8")
    .split("\n")
    .flatMap((line) => {
      const [, transaction, us] = line.split(" ");
      return Number(transaction) > COLD_TRANSACTIONS ? [Number(us) / 1_000] : [];
    });
  rmSync(log);
  if (latenciesMs.length === 0) {
    // Connecting counts towards pgbench's seconds, and can take all of them on a busy machine.
    if (seconds > CONNECT_SECONDS_MAX) throw new Error(`PostgreSQL answered too few writes: ${stdout}`);
    const longer = await pgbench(dir, client, 2 * seconds, onSpawn);
    return { ...longer, requests: requests + longer.requests };
  }
  const all = withOmitted(latenciesMs, (1_000 * CONNECTIONS) / perSecond);
  return { requests, perSecond, p50Ms: percentile(all, 0.5), p99Ms: percentile(all, 0.99) };
}

/** Adds the requests that a connection would have sent while it waited for a slow answer. wrk corrects its latencies for this
 *  coordinated omission, and pgbench doesn't. */
function withOmitted(latenciesMs: readonly number[], intervalMs: number): number[] {
  const all = [...latenciesMs];
  for (const ms of latenciesMs) for (let left = ms - intervalMs; left > intervalMs; left -= intervalMs) all.push(left);
  return all;
}
