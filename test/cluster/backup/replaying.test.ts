import { expect, it } from "vitest";
import { decodeEntry, encodeEntry, VersionVector } from "../../../crdt/index.ts";
import type { LoggedEntry } from "../../../src/cluster/backup/archive/contents.ts";
import { type Receiver, replay } from "../../../src/cluster/backup/restore/log-replay.ts";
import { parseActorId } from "../../../src/kernel/ids.ts";

it("gives each entry once, also if a move has written them with old stamps", async () => {
  const actor = parseActorId("eu1@my51c0kc.63549e3f");
  const entries = Array.from({ length: 50 }, (_, at): LoggedEntry => {
    const atMs = 1_000 - at;
    const stamp = { hlc: { ms: atMs, counter: 0 }, author: "", suspect: false };
    const body = encodeEntry({ actor, first: at + 1, bucket: "b", key: `k${at}`, adds: [], removes: [], stamp });
    return { partition: 0, atMs, body };
  });
  const vector = new VersionVector();
  let given = 0;
  // A node holds only few entries that come early; this one holds none.
  const receiver: Receiver = {
    async receive(portion) {
      const gaps: number[] = [];
      for (const { first } of portion.map(({ body }) => decodeEntry(body)))
        if (first === vector.seq(actor) + 1) vector.rise(actor, first);
        else gaps.push(first);
      given += portion.length;
      return { gaps };
    },
    written: () => [vector],
  };
  async function* files(): AsyncGenerator<LoggedEntry[]> {
    yield entries;
  }
  expect(await replay(receiver, files())).toEqual([]);
  expect([vector.seq(actor), given]).toEqual([entries.length, entries.length]);
});
