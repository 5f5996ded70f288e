import { expect, it } from "vitest";
import { seededRng } from "../../src/kernel/rng.ts";
import { SimTables } from "./tables.ts";

const TABLE = { table: "t", version: 1, declaration: { bucket: "b", columns: [], indexes: [] } };
const row = (key: string) => ({ key, conflict: false, expiresMs: null, values: [] });

it("checkers see no rows that a table read while its replica caught up, even if they are written afterwards", async () => {
  const files = Object.assign(new SimTables(seededRng(1), async () => []), { isOver: true });
  const shown: string[] = [];
  files.onShown = (_, rows) => shown.push([...rows.keys()].join());
  const file = await files.open(TABLE as never);
  await file.write([row("a")], [], { seen: [[0, new Uint8Array()]], policies: "" });

  files.isReplicaWhole = () => false;
  file.tear?.();
  await file.write([row("b")], [], null);
  files.isReplicaWhole = () => true;
  await file.write([row("c")], [], null);
  await file.write([row("d")], [], null);
  expect(shown).toEqual(["a", "a,b,c,d"]);
});
