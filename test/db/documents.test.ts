import { describe, expect, test } from "vitest";
import type { Database } from "../../src/db/database.ts";
import type { LocalShard } from "../../src/db/local-shard.ts";
import { toJson } from "../../src/db/values/json.ts";
import { Principal } from "../../src/security/auth/principal.ts";
import { contextWith, SETUPS } from "./setups.ts";

const KEY = { bucket: "b", key: "notes" };
const AS_TEXT = { ...KEY, select: () => ({ form: "text" }) as const };
const by = (name: string) => contextWith({ caller: new Principal(name, null) });

function shardOf({ router }: Database): LocalShard {
  const held = router.everywhere.placement?.shards.find(router.shardOf(KEY).number);
  return held ? router.localShard(held) : router.everywhere;
}

// Calls about a document reach another node as whole requests, so the database sees only local shards.
describe.each(SETUPS.filter(({ shards }) => shards <= 1))("documents $name", ({ open }) => {
  test("a text is written, read, listed in the history and undone, and each edit is an event", async () => {
    const { db } = open();
    const [{ documents }, local] = [db, shardOf(db)];
    const events: string[] = [];
    expect(await documents.readAt(local, by("ann"), AS_TEXT)).toHaveProperty("absent");
    const stop = documents.eventsAt(
      local,
      by("ann"),
      KEY,
    )(
      (name) => events.push(name),
      () => {},
    );
    await documents.replaceTextAt(local, by("ann"), KEY, "one");
    await documents.replaceTextAt(local, by("bob"), KEY, "one two");
    stop();
    expect(events).toEqual(["open", "edit", "edit"]);
    expect(await documents.readAt(local, by("ann"), AS_TEXT)).toMatchObject({ engine: "yjs", body: "one two" });
    const history = JSON.parse(toJson(await documents.historyAt(local, by("ann"), KEY, { limit: 10 })));
    expect(history.edits).toMatchObject([{ author: "bob" }, { author: "ann" }]);
    await documents.undoAt(local, by("ann"), KEY, { author: "bob", fromMs: 0 });
    expect(await documents.readAt(local, by("ann"), AS_TEXT)).toMatchObject({ body: "one" });
  });

  test("each call checks its caller's right", async () => {
    const { db } = open();
    const [{ documents }, local] = [db, shardOf(db)];
    const nobody = contextWith({ caller: new Principal("nobody", []) });
    const calls = [
      () => documents.readAt(local, nobody, AS_TEXT),
      () => documents.historyAt(local, nobody, KEY, { limit: 1 }),
      () => documents.updateAt(local, nobody, KEY, "yjs", Uint8Array.of(0, 0)),
      () => documents.replaceTextAt(local, nobody, KEY, "text"),
      () => documents.undoAt(local, nobody, KEY, { author: "ann", fromMs: 0 }),
      async () => documents.eventsAt(local, nobody, KEY),
    ];
    for (const call of calls) await expect(call()).rejects.toMatchObject({ slug: "forbidden" });
  });
});
