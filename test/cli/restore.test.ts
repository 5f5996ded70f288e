import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { CliError, EXIT } from "../../src/cli/framework/exit.ts";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { EncryptedLines } from "../../src/cli/framework/temporary.ts";
import { makeOwnCluster, saveOwnCluster } from "../../src/cli/node/cluster-file.ts";
import { mustKeepTokens } from "../../src/cli/restore/client-auth.ts";
import { confirmEffects, effectsOf, publicObjectsEffects } from "../../src/cli/restore/effects.ts";
import { columnsOf, type Difference, differences } from "../../src/cli/restore/export-diff.ts";
import { noteReturning, ReturningMembers } from "../../src/cli/restore/memberships.ts";
import { lossesOf, timeOf } from "../../src/cli/restore/options.ts";
import { RestorePlan } from "../../src/cli/restore/plan.ts";
import { effectsOfExposure, fetchLiveSets } from "../../src/cli/restore/protection.ts";
import { restoreSettings } from "../../src/cli/restore/settings.ts";
import { mustStandAlone } from "../../src/cli/restore/shards.ts";
import {
  beginRestore,
  endRestore,
  mustNotBePartlyRestored,
  undoRestore,
} from "../../src/cli/restore/unfinished-marker.ts";
import type { ObjectRecord } from "../../src/cluster/backup/restore/objects.ts";
import { openSqliteStore } from "../../src/storage/sqlite/store.ts";
import { commitOf } from "../../src/storage/store.ts";
import { FULL_STATE } from "../core/metadata/kinds-and-events/full-state.ts";

let folder = "";
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "starling-cli-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

test("restored shards leave their directory only when they need its commit log no more", async () => {
  expect(() => mustStandAlone(folder)).not.toThrow();
  const store = await openSqliteStore({ dataDir: join(folder, "shards", "h.0"), nodeDir: folder, nowMs: () => 0 });
  try {
    await store.commit(commitOf({ settings: [{ name: "name", value: "value" }] }));
    expect(() => mustStandAlone(folder)).toThrow("could not be written completely");
  } finally {
    await store.close();
  }
  expect(() => mustStandAlone(folder)).not.toThrow();
});

test("a restore that leaves out objects or changes fails, and says that its directory can be used", () => {
  const lacking = [{ bucket: "box", key: "k" }] as unknown as ObjectRecord[];
  const none = { lacking: [], waiting: 0, writes: [] };
  expect(lossesOf("data", none)).toEqual([]);
  expect(lossesOf("data", { ...none, lacking }).join("\n")).toMatch(/box\/k\n.*can start on data/);
  expect(lossesOf("data", { ...none, waiting: 2 }).join()).toContain("2 changes are left out");
});

test("a restored cluster requires tokens if the old one did, and an older backup with rights needs a choice", () => {
  const { security: _, ...state } = FULL_STATE;
  const bare = { ...state, apiTokens: new Map(), roles: new Map(), issuers: new Map() };
  const keeps = (requiresToken: boolean | null, of = state, from = "default"): boolean =>
    mustKeepTokens(
      { requiresToken, state: of, newest: of },
      { settings: [{ name: "security.clients", value: "", shown: "", from }] },
    );
  expect([keeps(true), keeps(false), keeps(null, bare)]).toEqual([true, false, false]);
  expect(() => keeps(null)).toThrow("--security.clients tokens");
  expect([keeps(true, state, "node.toml"), keeps(null, state, "--security.clients")]).toEqual([false, false]);
});

test("public objects, bounded counters and unknown regions need consent", async () => {
  const plan = new RestorePlan({}, join(folder, "lines"));
  expect(effectsOf(plan)).toEqual([]);
  plan.madePublic.add("photo");
  plan.counters.add("seats");
  await expect(confirmEffects({}, effectsOf(plan))).rejects.toThrow(/public again \(photo\).*\(seats\)\n.*--yes/);
  expect(effectsOfExposure({ regionsUnknown: true })).toHaveLength(1);
  const effectsAt = (atMs: number): string[] => publicObjectsEffects([{ atMs, hasChunks: true }]);
  expect([effectsAt(1).length, effectsAt(Number.POSITIVE_INFINITY).length]).toEqual([1, 0]);
});

describe("a directory into which backups are restored", () => {
  test("is refused to nodes until the restore has ended", () => {
    const data = join(folder, "data");
    beginRestore(data);
    writeFileSync(join(data, "data.db"), "half of it");
    expect(() => mustNotBePartlyRestored(data)).toThrow(/has only a part of its data.*repeat that `starling restore`/);
    saveOwnCluster(data, makeOwnCluster("birds"));
    expect(() => mustNotBePartlyRestored(data)).toThrow();
    endRestore(data);
    expect(() => mustNotBePartlyRestored(data)).not.toThrow();
  });

  test("is emptied when an interrupted restore is repeated, but for what was there before", () => {
    mkdirSync(join(folder, "lost+found"));
    beginRestore(folder);
    writeFileSync(join(folder, "data.db"), "half of it");
    mkdirSync(join(folder, "security"));
    beginRestore(folder);
    expect(readdirSync(folder).sort()).toEqual(["lost+found", "restore-unfinished"]);
    undoRestore(folder);
    expect(readdirSync(folder)).toEqual(["lost+found"]);
    beginRestore(join(folder, "new"));
    undoRestore(join(folder, "new"));
    expect(readdirSync(folder)).toEqual(["lost+found"]);
  });

  test("is refused if a node has its data there, or if another process restores into it", () => {
    writeFileSync(join(folder, "data.db"), "");
    expect(() => beginRestore(folder)).toThrow(/a node has its data in this directory.*use an empty data directory/);
    expect(readdirSync(folder)).toEqual(["data.db"]);
    const other = join(folder, "other");
    beginRestore(other);
    writeFileSync(join(other, "restore-unfinished"), JSON.stringify({ process: process.ppid, others: [] }));
    expect(() => beginRestore(other)).toThrow(/is restoring into /);
  });
});

async function* linesOf(records: Readonly<Record<string, unknown>>): AsyncGenerator<string> {
  for (const [key, value] of Object.entries(records)) yield JSON.stringify({ bucket: "b", key, ...(value as object) });
}

const register = (value: unknown): object => ({ type: "register", value });

async function compared(was: Record<string, unknown>, now: Record<string, unknown>): Promise<Difference[]> {
  const found: Difference[] = [];
  for await (const difference of differences(linesOf(was), linesOf(now))) found.push(difference);
  return found;
}

describe("two exports of a bucket", () => {
  test("lack the values that have expired since, and keep the end of the others", async () => {
    const later = {
      ...register("late"),
      siblings: [{ value: "stays" }],
      until: "2999-01-01T00:00:00.000Z",
      rest: register("stays"),
    };
    const was = { ...register("early"), until: "2020-01-01T00:00:00.000Z", rest: later };
    const found = await compared({ a: was, b: was }, { a: later });
    expect(found.map(({ key, was }) => [key, JSON.parse(was?.text ?? "")])).toMatchObject([["b", later]]);
  });

  test("differ in records that are gone, changed or new, in the order of the keys' bytes", async () => {
    const was = { a: register(1), b: register(2), "\uffee": register(3), "\u{1f426}": register(4) };
    const now = { b: register(20), c: register(5), "\uffee": { ...register(3), conflict: "AAAA" } };
    const found = await compared(was, now);
    expect(found.map(({ key, was, now }) => [key, was?.value, now?.value])).toEqual([
      ["a", 1, undefined],
      ["b", 2, 20],
      ["c", undefined, 5],
      ["\u{1f426}", 4, undefined],
    ]);
  });

  test("show what differs, also if that is only the expiry time, a bound, or the end of a long value", async () => {
    const [counter, long] = [{ type: "counter", value: 3 }, "x".repeat(200)];
    const was = {
      a: { ...register(1), expires: "2030-01-01T00:00:00Z" },
      b: { ...counter, max: 5 },
      c: register(`${long}a`),
    };
    const now = { a: register(1), b: { ...counter, max: 9 }, c: register(`${long}b`), d: register(2) };
    expect((await compared(was, now)).map(columnsOf)).toEqual([
      ["1 (expires none)", "1 (expires 2030-01-01T00:00:00Z)"],
      ["3 (max 9)", "3 (max 5)"],
      [expect.stringMatching(/^…x+b"$/), expect.stringMatching(/^…x+a"$/)],
      ["2", "–"],
    ]);
  });

  test("have the same document if its content is the same, however its library wrote it down", async () => {
    const document = (state: string, value: string): object => ({ type: "document", engine: "yjs", state, value });
    expect(await compared({ d: document("AAE=", "a") }, { d: document("AAI=", "a") })).toEqual([]);
    expect(await compared({ d: document("AAE=", "a") }, { d: document("AAI=", "b") })).toHaveLength(1);
  });
});

describe("what a restore does with records that aren't as they were", () => {
  const cases = { gone: [register(1), null], changed: [register(1), register(2)], later: [null, register(3)] } as const;

  async function planned(options: object): Promise<Record<string, string>> {
    const plan = new RestorePlan(options, join(folder, "lines"));
    const steps: Record<string, string> = {};
    for (const [key, [was, now]] of Object.entries(cases))
      for (const one of await compared(was ? { [key]: was } : {}, now ? { [key]: now } : {}))
        steps[key] = plan.add(one);
    return steps;
  }

  test.each([
    [{}, { gone: "bring back", changed: "keep", later: "keep" }],
    [{ changed: true }, { gone: "bring back", changed: "set back", later: "keep" }],
    [{ record: "changed" }, { gone: "bring back", changed: "set back", later: "keep" }],
    [{ exact: true }, { gone: "bring back", changed: "set back", later: "delete" }],
  ])("%j: %j", async (options, expected) => {
    expect(await planned(options)).toEqual(expected);
  });

  test("records of another type are deleted before they are written, and counters with bounds are named", async () => {
    const plan = new RestorePlan({ exact: true }, join(folder, "lines"));
    const tickets = { type: "counter", value: 3, min: 0 };
    for (const one of await compared({ tickets }, { tickets: register("sold out") })) plan.add(one);
    expect([plan.deletions, `${plan.counters}`]).toEqual([["tickets"], "tickets"]);
    expect((await plan.counterWrites.lines.lines().next()).value).toContain('"min":0');
  });

  test("a register in conflict is named, because its values get another author", async () => {
    const plan = new RestorePlan({}, join(folder, "lines"));
    const meter = { ...register(900), siblings: [{ value: 500 }], conflict: "AAAA" };
    for (const one of await compared({ meter, plain: register(1) }, {})) plan.add(one);
    expect(`${plan.clashes}`).toBe("meter");
  });

  test("a hold that is live stays, because the node would refuse to delete it", async () => {
    const plan = new RestorePlan({ exact: true }, join(folder, "lines"));
    const ann = { ...register({}), contentType: "application/vnd.starling.hold+json" };
    for (const one of await compared({}, { ann, bob: register(1) })) plan.add(one);
    expect([plan.deletions, plan.overwritten, `${plan.liveHolds}`]).toEqual([["bob"], 1, "ann"]);
  });
});

test("for a token that may not read the roles, each set counts that a role could name; only a yes restores members", async () => {
  const refusing = Object.assign(new NodeClient("127.0.0.1:1"), {
    request: async () => Response.json({ slug: "forbidden" }, { status: 403 }),
  });
  const members = new ReturningMembers(await fetchLiveSets(refusing));
  const set = (...value: unknown[]): object => ({ type: "set", value });
  const many = Array.from({ length: 100 }, (_, i) => `${i}`);
  const was = { "a/b": set("ada", 7, "\u009b2J"), "a/c": set(...many), "a/d": register(["x"]), plain: set("x") };
  for (const one of await compared(was, { "a/b": set("ada", "7") })) members.add("b", one);
  const notes: string[] = [];
  noteReturning({ note: (text) => notes.push(text) }, members, "back");
  expect([notes[0], notes[1], notes.at(-1)]).toEqual(["back (101):", '  "\\x9b2J" in b/a/b', "  and 1 more"]);
  const effects = effectsOfExposure({ memberships: members, rolesUnknown: true });
  await expect(confirmEffects({}, effects)).rejects.toThrow("--yes");
  await confirmEffects({ yes: true }, effects);
  await confirmEffects({ dryRun: true }, effects);
});

test("lines in a temporary file come back as they were, and the file has none of them", async () => {
  const lines = Array.from({ length: 10_000 }, (_, i) => `TOP-SECRET \u{1f426} ${i}`);
  const file = new EncryptedLines(join(folder, "sealed"));
  for (const line of lines) file.add(line);
  const read: string[] = [];
  for await (const line of file.lines()) read.push(line);
  expect(read).toEqual(lines);
  expect(readFileSync(join(folder, "sealed")).includes("TOP-SECRET")).toBe(false);
});

test("settings that a restore may not bring back, or that have changed since, are told as a command", async () => {
  const then = { bucket: "b", version: 3, ttl: "1h", type: null, unheardOf: "7" };
  const nodeWith = (now: object): NodeClient =>
    Object.assign(new NodeClient("127.0.0.1:1"), {
      get: async () => now,
      json: () => Promise.reject(new CliError(EXIT.refused, "no right")),
    });
  expect(await restoreSettings(nodeWith({ version: 0 }), then, "why")).toMatchObject({
    outcome: "refused",
    command: "starling bucket create b --ttl 1h --unheardOf 7",
  });
  expect(await restoreSettings(nodeWith({ ...then, type: "set" }), then, "why")).toMatchObject({
    outcome: "kept",
    command: "starling bucket set b --type none",
  });
  expect(await restoreSettings(nodeWith(then), then, "why")).toBeNull();
});

test("a time is given in full, or as how long ago", () => {
  const nowMs = Date.parse("2026-05-31T14:03:00Z");
  expect(timeOf({ at: "20m" }, nowMs)).toBe(nowMs - 20 * 60_000);
  expect(timeOf({ at: "2026-05-31T14:00:00Z" }, nowMs)).toBe(nowMs - 180_000);
  expect(timeOf({ at: "2026-05-31 16:00:00+02" }, nowMs)).toBe(nowMs - 180_000);
  expect(timeOf({}, nowMs)).toBe(Number.POSITIVE_INFINITY);
  for (const at of ["yesterday", "2026-13-31T14:00:00Z", "2026-05-31T15:00:00Z"])
    expect(() => timeOf({ at }, nowMs), at).toThrow(/Nothing is written/);
  expect(existsSync(join(folder, "lines"))).toBe(false);
});
