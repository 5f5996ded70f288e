import { describe, expect, test } from "vitest";
import { problemsOf } from "../../../src/runtime/config/config.ts";
import { SETTING_NAMES, type SettingName } from "../../../src/runtime/config/settings.ts";
import { settingsOf } from "./settings-of.ts";

// Generated from the list of settings: a new listener fails here until it has a row.

type Flags = Partial<Record<SettingName, string>>;

const ENCRYPTION: Flags = {
  "security.tls_cert": "n.crt",
  "security.tls_key": "n.key",
  "security.tls_ca": "ca.crt",
  "gossip.keys": "AAAAAAAAAAAAAAAAAAAAAA==",
};
const TOKENS: Flags = { "security.clients": "tokens" };
const NETWORKS: Flags = { "dns.networks": "192.0.2.0/24" };
const PROTECTIONS = [ENCRYPTION, TOKENS, NETWORKS];

/** What each listener needs off loopback. */
const ROWS: Partial<Record<SettingName, readonly Flags[]>> = {
  "client.bind": [ENCRYPTION, TOKENS],
  "gossip.bind": [ENCRYPTION],
  "peer.bind": [ENCRYPTION],
  "postgres.bind": [ENCRYPTION, TOKENS],
  "redis.bind": [ENCRYPTION, TOKENS],
  "hkp.bind": [ENCRYPTION, TOKENS],
  "consul.bind": [ENCRYPTION, TOKENS],
  "s3.bind": [TOKENS],
  "dns.bind": [NETWORKS],
};

const LISTENERS = SETTING_NAMES.filter((name) => /[._]bind$/.test(name));

test("each listener has a row", () => {
  expect(Object.keys(ROWS).sort()).toEqual([...LISTENERS].sort());
});

describe.each(LISTENERS)("%s", (name) => {
  const needed = ROWS[name] ?? [];
  const problemsAt = (address: string, ...more: readonly Flags[]): string[] =>
    problemsOf(settingsOf(Object.assign({ [name]: address }, ...more)));
  const refusalOf = (address: string): unknown => expect.stringContaining(`${name} ${address} `);

  test.each(["192.0.2.1:9100", "0.0.0.0:9100", "[::]:9100"])("refuses %s without credentials", (address) => {
    expect(problemsAt(address)).toContainEqual(refusalOf(address));
  });

  test("needs each of its protections, whichever others are set", () => {
    for (const missing of needed)
      expect(problemsAt("192.0.2.1:9100", ...PROTECTIONS.filter((flags) => flags !== missing))).toEqual([
        refusalOf("192.0.2.1:9100"),
      ]);
  });

  test("starts on loopback, with its protections, or with security.insecure", () => {
    expect(problemsAt("127.0.0.1:9100")).toEqual([]);
    expect(problemsAt("192.0.2.1:9100", ...needed)).toEqual([]);
    expect(problemsAt("192.0.2.1:9100", { "security.insecure": "true", "gossip.label": "birds" })).toEqual([]);
  });
});
