import { expect, test } from "vitest";
import { configOfNode, problemsOf } from "../../../src/runtime/config/config.ts";
import { settingsOf } from "./settings-of.ts";

const TLS = { "security.tls_cert": "n.crt", "security.tls_key": "n.key", "security.tls_ca": "ca.crt" } as const;
const KEYS = { "gossip.keys": "AAAAAAAAAAAAAAAAAAAAAA==" } as const;
const AWAY = { "peer.bind": "10.1.2.3:9000" } as const;

test("with certificates and gossip keys a node may leave loopback; with one of the two it may not", () => {
  expect(configOfNode(settingsOf({ ...TLS, ...KEYS, ...AWAY })).tls).toEqual({
    cert: "n.crt",
    key: "n.key",
    ca: "ca.crt",
  });
  for (const half of [TLS, KEYS])
    expect(problemsOf(settingsOf({ ...half, ...AWAY }))).toEqual([
      expect.stringContaining("peer.bind 10.1.2.3:9000 can be"),
    ]);
});

test("clients that nobody asks who they are stay on loopback, encrypted or not", () => {
  const away = { ...TLS, ...KEYS, "client.bind": "10.1.2.3:9000" } as const;
  expect(problemsOf(settingsOf(away))).toEqual([expect.stringContaining("set security.clients = tokens")]);
  expect(problemsOf(settingsOf({ ...away, "security.clients": "tokens" }))).toEqual([]);
});

test("a certificate without its key and authority is no half-measure, but a mistake", () => {
  expect(problemsOf(settingsOf({ "security.tls_cert": "n.crt" }))).toEqual([
    expect.stringContaining("security.tls_key and security.tls_ca must be set, too"),
  ]);
});

test("clients show certificates to a node that has one only", () => {
  const clients = { "security.client_ca": "clients.crt" } as const;
  expect(configOfNode(settingsOf({ ...TLS, ...clients })).tls).toMatchObject({ clients: "clients.crt" });
  expect(problemsOf(settingsOf(clients))).toEqual([
    expect.stringMatching(/^security\.client_ca: .*security\.tls_cert/),
  ]);
});

test("keys of buckets don't lie in the data directory, however both are written", () => {
  const lies = (dir: string, file: string): boolean =>
    problemsOf(settingsOf({ "node.data_dir": dir, "security.key_file": file })).length > 0;
  for (const [dir, file] of [
    ["/data", "/data/keys"],
    ["/data/", "/data//keys"],
    ["data", "./data/keys"],
    [".", "keys"],
  ] as const)
    expect(lies(dir, file), file).toBe(true);
  for (const [dir, file] of [
    ["/data", "/data-keys"],
    [".", "/etc/keys"],
    ["data", ""],
  ] as const)
    expect(lies(dir, file), file).toBe(false);
});
