import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { wallMs } from "../serial-order/clients.ts";
import { type Clients, startCluster } from "./clients.ts";
import { productEntries, WITHOUT_ROW } from "./entries.ts";
import { createRecords, partsIn, partsOf, stateOf } from "./records.ts";
import { WAYS } from "./ways.ts";

// A change keeps what its author didn't see or name (I18). ways.ts has the table.

// No key is a prefix of another, and the simulated device receives all of them.
const ROWS = WAYS.map(([entry, kind, keeps, change], i) => ({ entry, kind, keeps, change, key: `dev-${i}-key` }));

let clients: Clients;
beforeAll(async () => {
  clients = await startCluster();
  await clients.simulate(() => createRecords(clients, ROWS));
  vi.stubGlobal("fetch", clients.fetch);
  // The CLI compares the times of records with its own clock.
  vi.setSystemTime(wallMs(clients.cluster));
});
afterAll(() => {
  vi.unstubAllGlobals();
  vi.useRealTimers();
});

it("each entry point of the product has a row, or a reason why it needs none", async () => {
  const withRow = new Set(ROWS.map(({ entry }) => entry.replace(/,.*/, "")));
  const listed = [...withRow, ...Object.values(WITHOUT_ROW).flat()];
  expect(listed.sort()).toEqual((await productEntries(clients)).sort());
});

it.each(ROWS.map((row) => [row.entry, row.kind, row] as const))("%s, on the %s", async (_entry, kind, row) => {
  const { keeps, change, key } = row;
  const before = await clients.simulate(() => stateOf(clients, row));
  expect(partsIn(kind, before, before), "the parts at the start").toEqual(partsOf(kind));

  if (keeps instanceof RegExp) await expect(change(clients, key)).rejects.toThrow(keeps);
  else await change(clients, key);

  const after = await clients.simulate(async () => {
    // Deleting by a prefix continues after its response.
    await clients.cluster.kernel.sleep(100);
    return stateOf(clients, row);
  });
  if (keeps instanceof RegExp || keeps === "unchanged") return expect(after.version).toBe(before.version);
  expect(after.version, "the way has changed the record").not.toBe(before.version);
  const checked = partsOf(kind).filter((part) => part in keeps);
  const kept = partsIn(kind, before, after).filter((part) => part in keeps);
  expect(kept, after.texts.hidden).toEqual(checked.filter((part) => keeps[part]));
});
