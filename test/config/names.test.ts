import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import {
  ARGUMENTS,
  BODIES,
  CALLS,
  COMMANDS,
  KEYS,
  METRICS,
  STRANGE_VARIABLES,
  VARIABLES,
} from "../../src/runtime/config/aliases.ts";
import { namesInUse, unreadWarning } from "../../src/runtime/config/aliases-in-use.ts";
import { resolveSettings } from "../../src/runtime/config/resolve.ts";

const ALL = {
  CLUSTER_ENABLED: "true",
  CLUSTER_NAME: "birds",
  CLUSTER_SEEDS: "10.0.0.1:9000,10.0.0.2:9000",
  CLUSTER_NODES: "n1=10.0.0.1:9000, n2=10.0.0.2:9000, n3=10.0.0.3:9000",
  DISCOVERY_METHOD: "static",
  NODE_ID: "n2",
  NODE_ROLE: "voter",
  NODE_API_PORT: "8080",
  NODE_RPC_PORT: "9000",
  NODE_ADMIN_PORT: "9090",
  STORAGE_PATH: "/var/lib/birds",
  REPLICATION_FACTOR: "3",
  REPLICATION_STRATEGY: "async",
  DEFAULT_WRITE_CONSISTENCY: "strong",
  DEFAULT_READ_CONSISTENCY: "one",
  SYNC_INTERVAL_MS: "1000",
  REQUEST_TIMEOUT_MS: "5000",
  CONNECTION_TIMEOUT_MS: "1000",
  MAX_CONNECTIONS_PER_NODE: "100",
  ENABLE_TLS: "true",
  ENABLE_ENCRYPTION: "true",
  ENCRYPTION_KEY: "not-for-the-log",
  METRICS_ENABLED: "true",
  METRICS_PORT: "9100",
  HEALTH_CHECK_INTERVAL_SECS: "5",
  RUST_LOG: "warn,hyper=info",
};

const environmentOf = (variables: Readonly<Record<string, string>>): Map<string, string> =>
  new Map(Object.entries(variables));
const resolve = (variables: Readonly<Record<string, string>>, text = "") =>
  resolveSettings({ environment: environmentOf(variables), flags: new Map(), file: { path: "node.toml", text } });

describe("variables of other systems", () => {
  test("all 26 at once configure the node that they describe", () => {
    expect(Object.keys(ALL).sort()).toEqual(Object.keys(VARIABLES).sort());
    expect(Object.keys(ALL)).toHaveLength(26);
    const { settings } = resolve(ALL);
    const given = settings.filter(({ from }) => from !== "default").map(({ name, shown }) => [name, shown]);
    expect(Object.fromEntries(given)).toEqual({
      "node.id": "n2",
      "node.data_dir": "/var/lib/birds",
      "consistency.write": "quorum",
      "consistency.read": "node",
      "client.bind": "127.0.0.1:8080",
      "peer.bind": "127.0.0.1:9000",
      "cluster.name": "birds",
      // Gossip has a port of its own.
      "cluster.seeds": "10.0.0.1:7002,10.0.0.2:7002,10.0.0.3:7002",
      "replication.sync_interval": "1s",
      "limits.connections": "100",
      "limits.request_timeout": "5s",
      "log.level": "warn",
    });
  });

  test("give way to our own names, in a file too", () => {
    const { settings } = resolve({ ...ALL, STARLING_LOG_LEVEL: "debug" }, 'node.id = "own"');
    const from = (name: string): string | undefined => settings.find((one) => one.name === name)?.from;
    expect([from("node.id"), from("log.level"), from("cluster.name")]).toEqual([
      "node.toml",
      "STARLING_LOG_LEVEL",
      "CLUSTER_NAME",
    ]);
  });

  test("are not read where nothing says that they are meant for a node, and that is told", () => {
    const { CLUSTER_ENABLED, ...others } = ALL;
    expect(resolve(others).settings.filter(({ from }) => from !== "default")).toEqual([]);
    expect(unreadWarning(environmentOf(others))).toMatch(/not read .*NODE_ID.*CLUSTER_ENABLED=true.*config check/);
    expect(unreadWarning(environmentOf({ RUST_LOG: "info" }))).toBeNull();
    expect(unreadWarning(environmentOf({ CLUSTER_ENABLED, NODE_ID: "n2" }))).toBeNull();
    expect(unreadWarning(environmentOf({ CLUSTER_ENABLED, ENABLE_TLS: "true" }))).toMatch(/not read .*ENABLE_TLS\./);
  });

  test("of other products are never read, and it is told what they are here", () => {
    const strange = { CLUSTER_ENABLED: "true", KONSUL_RAFT_NODE_ID: "k1" };
    expect(resolve(strange).values["node.id"]).toBe("n1");
    expect(namesInUse(environmentOf(strange))).toContainEqual({
      name: "KONSUL_RAFT_NODE_ID",
      here: "node.id",
      isRead: false,
    });
  });

  test("with a wrong value are named in the error", () => {
    expect(() => resolve({ ...ALL, NODE_API_PORT: "http" })).toThrow(/client\.bind \(NODE_API_PORT\)/);
  });
});

test.each([
  ['node_id = "n2"', "node.id"],
  ['[cluster]\nbind_address = "0.0.0.0:1"', "client.bind, gossip.bind and peer.bind"],
  ['[discovery]\nmethod = "static"', "cluster.seeds"],
])("a file with a key of other systems is refused, and the error says what the key is here: %s", (text, here) => {
  expect(() => resolve({}, text)).toThrow(`Here it is: ${here}`);
});

test("the manual has a row for each name, with what it is here", () => {
  const manual = readFileSync(new URL("../../docs/start/coming-from.md", import.meta.url), "utf8").split("\n");
  const call = (name: string): string => name.replace(/^[a-z]+(?= \/)/, (method) => method.toUpperCase());
  const textOf = (it: object | string): string => {
    if (typeof it === "string") return it;
    if ("sets" in it) return `\`${it.sets}\``;
    return "as" in it ? `\`${call(String(it.as))}\`` : (it as { instead: string }).instead;
  };
  const tables: Readonly<Record<string, object | string>>[] = [
    VARIABLES,
    STRANGE_VARIABLES,
    KEYS,
    CALLS,
    BODIES,
    ARGUMENTS,
    METRICS,
    Object.fromEntries(Object.entries(COMMANDS).map(([name, own]) => [name, `\`starling ${own}\``])),
  ];
  const rows = tables.flatMap((table) =>
    Object.entries(table).map(([name, it]) => `| \`${call(name)}\` | ${textOf(it)} |`),
  );
  expect(rows.filter((row) => !manual.includes(row))).toEqual([]);
});
