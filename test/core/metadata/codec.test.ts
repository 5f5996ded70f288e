import { describe, expect, it } from "vitest";
import { RECENT_MAX } from "../../../src/core/metadata/apply.ts";
import {
  COMMAND_BYTES_MAX,
  canonicalJson,
  decodeCommand,
  decodeControl,
  decodeState,
  encodeCommand,
  encodeControl,
  encodeState,
  SNAPSHOT_BYTES_MAX,
  STATE_BYTES_MAX,
} from "../../../src/core/metadata/codec.ts";
import { KEY_ROWS_MAX } from "../../../src/core/metadata/dropped-keys.ts";
import { HOMES_MAX, SHARDS_MAX, SHARDS_OF_NODE_MAX } from "../../../src/core/metadata/homes.ts";
import { ISSUERS_MAX } from "../../../src/core/metadata/issuers.ts";
import { SCHEMA_BYTES_MAX, SCHEMAS_MAX } from "../../../src/core/metadata/record-schemas.ts";
import { MANY_BYTES_MAX, MAX } from "../../../src/core/metadata/schemas.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { COLUMNS_MAX, DEFAULT_CHARS_MAX, FEW_TABLES_MAX, PATH_CHARS_MAX } from "../../../src/core/metadata/tables.ts";
import { TEXT_BYTES_MAX, TEXTS_MAX } from "../../../src/core/metadata/texts.ts";
import { fromUtf8, utf8 } from "../../../src/kernel/bytes.ts";
import { LEVEL_KNOWN } from "../../../src/kernel/features.ts";
import { Cluster, FOUNDING, foundersOf, hashOfText, instanceOf, nodeNamed } from "./cluster.ts";

const drain = (): Record<string, unknown> => {
  const cluster = new Cluster("eu");
  return JSON.parse(fromUtf8(encodeCommand(cluster.make("drain", { member: "n1" }))));
};
const bytesOf = (value: object): Uint8Array => utf8(canonicalJson(value as never));

const without = (field: string): object => Object.fromEntries(Object.entries(drain()).filter(([key]) => key !== field));

/** A level that only a later version knows. */
const LATER = LEVEL_KNOWN + 1;

describe("a command's bytes", () => {
  it("are JSON with its keys in order", () => {
    expect(fromUtf8(bytesOf(drain()))).toBe(
      '{"atMs":1060000,"basis":1,"by":"ada","id":"command-2","ifVersion":null,"kind":"drain","level":1,"member":"n1","reason":null}',
    );
  });

  it.each([
    ["are no UTF-8", new Uint8Array([0xff, 0xfe]), "not-utf8"],
    ["are no JSON", utf8("{"), "bad-command"],
    ["are no object", utf8("[]"), "bad-command"],
    [
      "have their keys in another order",
      utf8(JSON.stringify(Object.fromEntries(Object.entries(drain()).reverse()))),
      "bad-command",
    ],
    ["have spaces", utf8(` ${fromUtf8(bytesOf(drain()))}`), "bad-command"],
    ["have a key twice", utf8(fromUtf8(bytesOf(drain())).replace('"by"', '"basis":1,"by"')), "bad-command"],
    ["have a field that nobody knows", bytesOf({ ...drain(), zeal: 1 }), "bad-command"],
    ["have __proto__ in them", utf8(fromUtf8(bytesOf(drain())).replace("{", '{"__proto__":{},')), "bad-command"],
    ["lack a field", bytesOf(without("atMs")), "bad-command"],
    ["are of a kind that nobody knows", bytesOf({ ...drain(), kind: "dance" }), "bad-command"],
    ["name a member that can't be", bytesOf({ ...drain(), member: "N 1" }), "bad-command"],
    ["have half a pair of surrogates", utf8(fromUtf8(bytesOf(drain())).replace('"ada"', '"\\ud800"')), "bad-command"],
    ["have a fraction", utf8(fromUtf8(bytesOf(drain())).replace("1060000", "1060000.0")), "bad-command"],
    ["are too many", new Uint8Array(COMMAND_BYTES_MAX + 1).fill(32), "bad-command"],
    ["are of a later level", bytesOf({ ...drain(), kind: "dance", level: LATER }), "unknown-level"],
  ])("are refused when they %s", (_, bytes, slug) => {
    expect(() => decodeCommand(bytes)).toThrow(expect.objectContaining({ name: "InputError", slug }));
  });

  it("of a later level tell the operator to upgrade", () => {
    expect(() => decodeCommand(bytesOf({ ...drain(), level: LATER }))).toThrow(
      `this command has feature level ${LATER}, but this version supports only up to ${LEVEL_KNOWN}: upgrade this node`,
    );
  });
});

const SHORT = { format: "yaml", text: "" } as const;

/** Everything at its longest. */
function fullest(): Cluster {
  const cluster = new Cluster("eu", "us", "ap");
  const by = "€".repeat(128);
  const reason = "€".repeat(256);
  const hash = hashOfText("secret");
  const expiresAtMs = cluster.nowMs + 1e9;
  const long = (i: number): string => `${i}`.padStart(4, "0").padEnd(32, "x");
  const envelope = { by, reason, atMs: cluster.nowMs };
  const member = (i: number) => ({
    ...nodeNamed(long(i), "r".repeat(32), "€".repeat(32)),
    addresses: {
      client: `${"c".repeat(118)}${i}:10`.padStart(128, "c"),
      gossip: `${"c".repeat(118)}${i}:11`.padStart(128, "c"),
      peer: `${"c".repeat(118)}${i}:12`.padStart(128, "c"),
    },
  });
  const door = { token: "d".repeat(32), hash, uses: 1000, region: "r".repeat(32), expiresAtMs };
  cluster.ok("token-create", door, envelope);
  const pass = { cluster: "birds", token: door.token, tokenHash: hash, replace: null };
  for (let i = 0; i < MAX.removed; i++) {
    cluster.ok("join", { ...pass, member: member(i) }, envelope);
    cluster.ok("leave", { member: long(i), cluster: "birds" }, envelope);
  }
  for (let i = 3; i < MAX.members; i++) {
    const one = member(1000 + i);
    const { id, addresses, protocol, weight, zone } = one;
    cluster.ok("join", { ...pass, member: one }, envelope);
    cluster.ok("update-member", { member: id, addresses, protocol, weight, zone, instance: instanceOf(id) }, envelope);
  }
  const policy = { show: "region-order" as const, regions: Array.from({ length: 8 }, (_, i) => long(i)) };
  const bucketNamed = (i: number): string => `${i}`.padEnd(64, "b");
  for (let i = 0; i < MAX.policies * (1 + MAX.policyHistory); i++)
    cluster.ok("set-policy", { bucket: bucketNamed(i % MAX.policies), policy }, envelope);
  const settings = { type: "register" as const, requiresContext: false, quotaBytes: 2 ** 52, historyMs: 2 ** 52 };
  for (let i = 0; i < MAX.buckets; i++) cluster.ok("set-bucket", { bucket: bucketNamed(i), settings }, envelope);
  const columns = Array.from({ length: COLUMNS_MAX }, (_, i) => ({
    name: `c${i}`.padEnd(63, "c"),
    type: "text" as const,
    path: ["€".repeat(PATH_CHARS_MAX / COLUMNS_MAX - 1)],
    defaultJson: JSON.stringify("€".repeat(DEFAULT_CHARS_MAX / COLUMNS_MAX - 2)),
  }));
  const indexes = Array.from({ length: 8 }, () => columns.slice(0, 4).map(({ name }) => name));
  const declaration = { bucket: bucketNamed(0), prefix: "€".repeat(128), columns, indexes };
  for (let i = 0; i < FEW_TABLES_MAX; i++)
    cluster.ok("set-table", { table: `t${i}`.padEnd(63, "t"), declaration }, envelope);
  for (let i = 1; i < MAX.joinTokens; i++)
    cluster.ok("token-create", { ...door, token: `${i}`.padStart(32, "0") }, envelope);
  const grants = Array.from({ length: MAX.grantsOfRole }, (_, i) => ({
    verb: "operate" as const,
    bucketPrefix: `${i}`.padEnd(64, "b"),
  }));
  for (let i = 0; i < MAX.roles; i++) cluster.ok("set-role", { role: long(i), grants }, envelope);
  const roles = Array.from({ length: MAX.rolesOfToken }, (_, i) => long(i));
  for (let i = 0; i < MAX.apiTokens; i++)
    cluster.ok(
      "api-token-create",
      { token: `${i}`.padStart(32, "0"), hash, label: "€".repeat(64), roles, expiresAtMs },
      envelope,
    );
  for (let i = 0; i < ISSUERS_MAX; i++) {
    const url = `https://${i}.test/`.padEnd(256, '"');
    const names = { audiences: Array(4).fill("€".repeat(256)), roles, rolesClaim: "€".repeat(128) };
    cluster.ok("set-issuer", { issuer: long(i), trust: { url, keysUrl: url, ...names, skewMs: 600_000 } }, envelope);
  }
  const reference = { kind: "bucket" as const, location: "€".repeat(256), fingerprint: hash };
  for (let i = 0; i < MAX.keys; i++) cluster.ok("set-key", { key: long(i), reference }, envelope);
  const bucketKey = { fingerprint: hash, wrapped: "A".repeat(80) };
  for (let i = 0; i < MAX.bucketKeys; i++)
    cluster.ok("set-bucket-key", { bucket: bucketNamed(i + 1), ...bucketKey }, envelope);
  // Each character of a text takes two bytes where it is escaped.
  const content = { format: "yaml" as const, text: '"'.repeat(TEXT_BYTES_MAX) };
  for (let i = 0; i < TEXTS_MAX; i++)
    cluster.ok("set-text", { name: `t${i}`, content: i % 8 ? SHORT : content }, envelope);
  for (let i = 0; i < SCHEMAS_MAX; i++) {
    const text = i % 32 ? "{}" : '"'.repeat(SCHEMA_BYTES_MAX);
    cluster.ok("set-schema", { bucket: bucketNamed(i + 1), prefix: "€".repeat(128), text }, envelope);
  }
  const ended = { beforeMs: expiresAtMs, sum: "f".repeat(16), entries: 2 ** 52, isAnew: false };
  for (const id of [...cluster.state.members.keys(), ...cluster.state.removed.ids.keys()])
    cluster.ok("end-runs", { node: id, ...ended }, envelope);
  fillHomes(cluster, "r".repeat(32));
  // The longest answers are remembered, too.
  for (let i = 0; i < RECENT_MAX; i++)
    cluster.try(
      "leave",
      { member: long(1003), cluster: "x".repeat(32) },
      { ...envelope, id: `${i}`.padStart(64, "0") },
    );
  return cluster;
}

/** All homes and shards that there may be, and nearly as many on each member of the region as it may hold. */
function fillHomes(cluster: Cluster, region: string): void {
  const nodes = [...cluster.state.members.values()].filter((one) => one.region === region).map(({ id }) => id);
  const shards = SHARDS_MAX / HOMES_MAX;
  const copies = Math.floor((nodes.length * SHARDS_OF_NODE_MAX) / SHARDS_MAX);
  let next = 0;
  for (let i = 0; i < HOMES_MAX; i++) {
    const buckets = Array.from({ length: 64 }, (_, n) => `${i}-${n}-`.padEnd(64, "h"));
    const regions = [{ region, copies: "all" as const }];
    const settings = { buckets, regions, shards, outside: "send-on" as const, together: "€".repeat(8) };
    const holdersOfOne = (): string[] => Array.from({ length: copies }, () => nodes[next++ % nodes.length] ?? "");
    cluster.ok("set-home", {
      home: `h${i}`.padEnd(32, "h"),
      settings,
      holders: Array.from({ length: shards }, holdersOfOne),
    });
  }
}

describe("the fullest state", () => {
  const cluster = fullest();
  const tables = (state: ControlState): number[] => [
    state.members.size,
    state.removed.ids.size,
    state.policies.size,
    state.buckets.size,
    state.joinTokens.size,
    state.roles.size,
    state.apiTokens.size,
    state.keys.size,
    state.tables.size,
    state.bucketKeys.size,
    state.endedRuns.size,
    state.texts.size,
    state.homes.size,
    state.schemas.size,
  ];

  it("has every table full, and fits what a peer and a snapshot may take", () => {
    const { members, removed, policies, buckets, joinTokens, roles, apiTokens, keys, bucketKeys } = MAX;
    const most = [members, removed, policies, buckets, joinTokens, roles, apiTokens, keys, FEW_TABLES_MAX, bucketKeys];
    most.push(MAX.endedRuns, TEXTS_MAX, HOMES_MAX, SCHEMAS_MAX);
    expect(tables(cluster.state)).toEqual(most);
    expect(cluster.control.recent.entries).toHaveLength(RECENT_MAX);
    const { length } = encodeState(cluster.state);
    expect(length).toBeLessThan(STATE_BYTES_MAX);
    // The keys of dropped buckets fit, too, even if each lists all homes.
    const [key] = cluster.state.bucketKeys.values();
    const dropped = { ...key, homes: Array(HOMES_MAX + 1).fill("h".repeat(43)), dropped: 2 ** 53, expired: true };
    expect(length + 4 * MANY_BYTES_MAX + KEY_ROWS_MAX * JSON.stringify(dropped).length).toBeLessThan(STATE_BYTES_MAX);
    // Not by a wide margin: the bound is near what it bounds.
    expect(length).toBeGreaterThan(STATE_BYTES_MAX / 2);
    expect(encodeControl(cluster.control).length).toBeLessThan(SNAPSHOT_BYTES_MAX);
  });

  it("comes back from its bytes", () => {
    expect(decodeState(encodeState(cluster.state))).toEqual(cluster.state);
    expect(decodeControl(encodeControl(cluster.control))).toEqual(cluster.control);
  });

  it("was founded by a command far below what one may take", () => {
    const founders = [0, 1, 2, 3, 4].map((i) => nodeNamed(`${i}`.padEnd(32, "x")));
    const init = new Cluster().make("init", { ...FOUNDING, founders: foundersOf(...founders) });
    expect(encodeCommand(init).length).toBeLessThan(COMMAND_BYTES_MAX / 10);
    const content = { format: "yaml" as const, text: '"'.repeat(TEXT_BYTES_MAX) };
    const text = new Cluster("eu").make("set-text", { name: "t".repeat(64), content });
    expect(encodeCommand(text).length).toBeLessThan(COMMAND_BYTES_MAX);
  });
});

describe("a state's bytes", () => {
  const plain = (): Record<string, never> => JSON.parse(fromUtf8(encodeState(new Cluster("eu", "us").state)));
  const members = (): Record<string, unknown>[] => plain().members as never;

  it.each([
    ["are no JSON", utf8("{,}"), "bad-state"],
    ["are too many", new Uint8Array(STATE_BYTES_MAX + 1), "bad-state"],
    ["have a table out of order", bytesOf({ ...plain(), members: members().reverse() }), "bad-state"],
    ["have a member twice", bytesOf({ ...plain(), members: [...members(), members()[1]] }), "bad-state"],
    ["have a field that nobody knows", bytesOf({ ...plain(), zeal: 1 }), "bad-state"],
    ["have one in a member", bytesOf({ ...plain(), members: [{ ...members()[0], zeal: 1 }] }), "bad-state"],
    [
      "have a table that is too long",
      bytesOf({ ...plain(), keys: Array.from({ length: MAX.keys + 1 }, () => 1) }),
      "bad-state",
    ],
    ["are of a later level", bytesOf({ ...plain(), featureLevel: LATER, zeal: 1 }), "unknown-level"],
  ])("are refused when they %s", (_, bytes, slug) => {
    expect(() => decodeState(bytes)).toThrow(expect.objectContaining({ name: "InputError", slug }));
  });

  it("in a snapshot are refused alike", () => {
    const snapshot = JSON.parse(fromUtf8(encodeControl(new Cluster("eu").control)));
    const refused = (value: object): unknown => {
      try {
        return decodeControl(bytesOf(value));
      } catch (error) {
        return (error as { slug?: string }).slug;
      }
    };
    expect(refused(snapshot)).toMatchObject({ state: { version: 1 } });
    expect(refused({ ...snapshot, more: 1 })).toBe("bad-state");
    expect(refused({ ...snapshot, state: { ...snapshot.state, featureLevel: LATER } })).toBe("unknown-level");
    expect(
      refused({ ...snapshot, recent: { entries: [{ id: "command-1", index: 1, result: { ok: 3 } }], floor: 0 } }),
    ).toBe("bad-state");
  });
});
