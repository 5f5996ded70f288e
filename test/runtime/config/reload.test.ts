import { expect, it } from "vitest";
import { configOfNode } from "../../../src/runtime/config/config.ts";
import { takeOver } from "../../../src/runtime/config/reload.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { settingsOf } from "./settings-of.ts";

function running(flags: Parameters<typeof settingsOf>[0] = {}): Config {
  return { ...configOfNode(settingsOf(flags)), cluster: {} as Config["cluster"] };
}

it("a reload changes live settings where each part of the node looks, and lists those that need a restart", () => {
  const config = running({ "replication.history": "1h" });
  const { limits, client, log, replication } = config; // what parts keep
  const next = settingsOf({
    "replication.history": "2h",
    "limits.row_bytes": "1MiB",
    "client.allowed_origins": "https://app.example.com",
    "client.proxies": "10.0.0.0/8",
    "log.level": "debug",
    "node.region": "eu",
    "gossip.keys": "AAAAAAAAAAAAAAAAAAAAAA==",
  });
  expect(takeOver(config, next)).toEqual({
    changed: [
      { name: "client.proxies", before: "", after: "10.0.0.0/8" },
      { name: "client.allowed_origins", before: "", after: "https://app.example.com" },
      { name: "replication.history", before: "1h", after: "2h" },
      { name: "limits.row_bytes", before: "4MiB", after: "1MiB" },
      { name: "log.level", before: "info", after: "debug" },
    ],
    waiting: [
      { name: "node.region", before: "local", after: "eu" },
      { name: "gossip.keys", before: "", after: "(secret)" },
    ],
  });
  expect(limits).toMatchObject({ rowBytes: 2 ** 20, lineBytes: 8 * 2 ** 20 });
  expect([client.allowedOrigins, log.level, replication.historyMs]).toEqual([
    ["https://app.example.com"],
    "debug",
    7_200_000,
  ]);
  expect(config.node.region).toBe("local");
  // What waits for a restart is said each time.
  expect(takeOver(config, next)).toMatchObject({ changed: [], waiting: [{ name: "node.region" }, {}] });
});

it("new values that only fit together after a restart change nothing", () => {
  const open = { "client.bind": "10.0.0.1:7001", "security.insecure": "true", "gossip.label": "birds" };
  const config = running(open);
  const next = settingsOf({ "client.allowed_origins": "*", "log.level": "debug" });
  expect(() => takeOver(config, next)).toThrow(/restart the node to use these settings.*client.allowed_origins = \*/s);
  expect([config.client.allowedOrigins, config.log.level]).toEqual([[], "info"]);
});
