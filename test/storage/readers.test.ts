import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it } from "vitest";
import { Connection } from "../../src/storage/sqlite/connection.ts";
import { Readers } from "../../src/storage/sqlite/readers.ts";

it("a read transaction sees no later write, and ends with its job", async () => {
  const dir = await mkdtemp(join(tmpdir(), "starling-readers-"));
  const writer = await Connection.open(join(dir, "data.db"), "create");
  await writer.exec("PRAGMA journal_mode = WAL; CREATE TABLE counters (n)");
  const readers = new Readers([await Connection.open(join(dir, "data.db"), "read")]);
  const count = (connection: Connection): Promise<unknown> => connection.one("SELECT count(*) AS n FROM counters");
  let onWritten = (): void => {};
  const written = new Promise<void>((resolve) => {
    onWritten = resolve;
  });
  const { result } = await readers.begin((connection) => written.then(() => count(connection)));
  await writer.exec("INSERT INTO counters VALUES (1)");
  onWritten();
  const seen = [await result, await readers.run(count)];
  await readers.close();
  await writer.close();
  await rm(dir, { recursive: true });
  expect(seen).toEqual([{ n: 0 }, { n: 1 }]);
});
