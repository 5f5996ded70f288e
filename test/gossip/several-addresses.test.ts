import { existsSync } from "node:fs";
import { afterAll, expect, it } from "vitest";
import { type GossipHost, startGossip } from "../../gossip/drivers/gossip-host.ts";
import { PROFILES } from "../../gossip/index.ts";
import { makeRealEnv } from "../../src/runtime/env/real/env.ts";
import { makeLog } from "../../src/runtime/logging/log.ts";
import { until } from "../e2e/cluster.ts";
import { CLEAR, LOOKUPS } from "./envelopes.ts";

const hosts: GossipHost[] = [];
afterAll(() => Promise.all(hosts.map((host) => host.close())));

async function start(name: string, bound: string, told: string, seeds: readonly string[]): Promise<GossipHost> {
  const host = await startGossip({
    env: makeRealEnv({ log: makeLog({ level: "silent", format: "json" }) }),
    config: {
      name,
      bind: { host: bound, port: 0 },
      advertise: { host: told, port: 0 },
      label: "several",
      ...CLEAR,
      profile: PROFILES.local,
      lookups: LOOKUPS,
      seeds,
    },
    meta: new Map(),
    onEvent: () => undefined,
  });
  hosts.push(host);
  return host;
}

// All of 127.0.0.0/8 is this machine on Linux, and who is bound to no address answers from the first.
const isLinux = process.platform === "linux";
if (!isLinux) console.warn("a host with several addresses is skipped: Linux is missing");

const hasSixth = isLinux && existsSync("/proc/net/if_inet6");
if (!hasSixth) console.warn("a host that listens on [::] is skipped: IPv6 is missing");

it.skipIf(!hasSixth)(
  "a member that listens on [::] probes members with IPv4 addresses",
  { timeout: 60_000 },
  async () => {
    const fourth = await start("fourth", "127.0.0.1", "127.0.0.1", []);
    const { host, port } = fourth.local;
    const sixth = await start("sixth", "::", "127.0.0.1", [`${host}:${port}`]);
    await until("an answer counts", async () => (sixth.member("fourth")?.rttMs ?? null) !== null, 20_000);
  },
);

it.skipIf(!isLinux)(
  "a member that listens at every address of its host, and is told of at its second, answers probes",
  { timeout: 60_000 },
  async () => {
    const everywhere = await start("everywhere", "0.0.0.0", "127.0.0.2", []);
    const { host, port } = everywhere.local;
    const one = await start("one", "127.0.0.1", "127.0.0.1", [`${host}:${port}`]);
    // Only what it answers itself is measured; relays and TCP kept it alive without that.
    await until("an answer counts", async () => (one.member("everywhere")?.rttMs ?? null) !== null, 20_000);
    expect(one.member("everywhere")).toMatchObject({ state: "alive", address: { host: "127.0.0.2" } });
  },
);
