import { describe, expect, it } from "vitest";
import type { ConflictEvent } from "../../src/db/conflicts/events.ts";
import { toJson, type View } from "../../src/db/values/json.ts";
import { EVERYBODY, Principal } from "../../src/security/auth/principal.ts";
import { exchange, type Json, until } from "../api/http/harness.ts";
import { contextWith, type Opened, SETUPS } from "./setups.ts";

const KEYS = ["a", "b", "c", "d", "e"];
const context = contextWith();
const json = (view: View): Json => JSON.parse(toJson(view));
const keysOf = (all: readonly { key: string }[]): string[] => all.map(({ key }) => key);

/** Both nodes write each key, and the second one's value shows. */
async function quarrel(eu: Opened, us: Opened, keys: readonly string[], bucket = "b"): Promise<void> {
  us.node.nowMs += 1_000;
  const headers = { "content-type": "application/json" };
  for (const key of keys) {
    await eu.node.call("PUT", `/v1/kv/${bucket}/${key}`, { headers, body: '"eu"' });
    await us.node.call("PUT", `/v1/kv/${bucket}/${key}`, { headers, body: '"us"' });
  }
  exchange(eu.node, us.node);
}

describe.each(SETUPS)("conflicts $name", ({ open }) => {
  async function inConflict(): Promise<Opened["db"]["conflicts"]> {
    const eu = open(0);
    await quarrel(eu, open(1), KEYS);
    return eu.db.conflicts;
  }

  it("are listed in pages, and counted", async () => {
    const conflicts = await inConflict();
    const first = json(await conflicts.list(context, { bucket: "b", limit: 3 }));
    const second = json(await conflicts.list(context, { bucket: "b", limit: 3, cursor: first.cursor }));
    expect([keysOf(first.conflicts), keysOf(second.conflicts)]).toEqual([KEYS.slice(0, 3), KEYS.slice(3)]);
    expect(json(await conflicts.summary(context))).toMatchObject({ open: 5, byBucket: { b: 5 }, complete: true });
    await expect(conflicts.list(context, { limit: 0 })).rejects.toMatchObject({ slug: "bad-parameter" });
  });

  it("are explained, resolved and restored one by one, through HTTP's forwarding", async () => {
    const eu = open(0);
    await quarrel(eu, open(1), KEYS);
    const { node, db } = eu;
    const { conflict: id } = await node.json("GET", "/v1/explain/b/c");
    const path = `/v1/conflicts/${id}`;
    expect(await node.json("GET", path)).toMatchObject({ id, key: "c", shown: "us" });
    const resolved = await node.json("POST", `${path}/resolve`, { value: "both", reason: "agreed" });
    expect(resolved).toMatchObject({ settled: true, shown: "both" });
    expect(await node.json("GET", `${path}/settled`)).toMatchObject({ values: 2, by: { reason: "agreed" } });
    expect(await node.json("GET", path)).toMatchObject({ type: "settled" });
    expect(await node.json("POST", `${path}/undo`, {})).toMatchObject({ undone: id, shown: expect.any(String) });
    expect(json(await db.conflicts.summary(context)).open).toBe(5);
  });

  it("are settled together by a rule, but not in a dry run", async () => {
    const conflicts = await inConflict();
    for (const isDryRun of [true, false]) {
      const { settled } = json(await conflicts.resolveAll(context, {}, { take: { region: "eu" }, isDryRun }));
      expect(keysOf(settled).sort()).toEqual(KEYS);
      expect(json(await conflicts.summary(context)).open).toBe(isDryRun ? 5 : 0);
    }
  });

  it("show what another policy would change", async () => {
    const policy = { show: "region-order" as const, regions: ["eu"] };
    const found = (await inConflict()).simulate(context, { place: { bucket: "b" }, policy });
    const changes: Json[] = [];
    let next = await found.next();
    for (; !next.done; next = await found.next()) changes.push(json(next.value));
    expect(changes).toEqual(expect.arrayContaining(KEYS.map((key) => ({ key, before: "us", after: "eu" }))));
    expect(next.value.open).toEqual({ conflicts: 5, changes: 5, complete: true });
  });

  it("keep to the caller's rights", async () => {
    const eu = open(0);
    await quarrel(eu, open(1), KEYS);
    const { conflicts, router } = eu.db;
    const ada = contextWith({ caller: new Principal("ada", [{ verb: "read", bucketPrefix: "b", keyPattern: "c" }]) });
    const own = json(await conflicts.list(ada)).conflicts;
    expect(keysOf(own)).toEqual(["c"]);
    for (const refused of [
      () => conflicts.explainAt(router.everywhere, ada, { bucket: "b", key: "a" }),
      () => conflicts.resolveAt(router.everywhere, ada, { id: own[0].id, resolution: { take: "shown" } }),
      () => conflicts.resolveAll(ada, {}, { take: "shown", isDryRun: false }),
      () => conflicts.simulate(ada, { place: { bucket: "b" }, policy: { show: "lww" } }).next(),
    ])
      await expect(refused()).rejects.toMatchObject({ slug: "forbidden" });
  });

  it("are told as they open, by the rights that the reader has then", async () => {
    const [eu, us] = [open(0), open(1)];
    const renewed = { ...context, caller: EVERYBODY };
    const events: ConflictEvent[] = [];
    const stop = eu.db.conflicts.watch(renewed)((event) => void events.push(event));
    await until(() => events.length > 0);
    renewed.caller = new Principal("ada", [{ verb: "read", bucketPrefix: "b" }]);
    await quarrel(eu, us, ["k"], "other");
    await quarrel(eu, us, ["k"]);
    await until(() => events.length > 1);
    stop();
    expect(events).toMatchObject([
      { name: "open", data: { open: 0 } },
      { name: "opened", data: { bucket: "b", key: "k", before: null } },
    ]);
  });
});
