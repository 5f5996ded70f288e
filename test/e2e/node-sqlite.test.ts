import { describe, vi } from "vitest";

// All that is claimed of SQLite's files, once more with the engine that is taken where sqlite3 has no binary.

vi.mock("sqlite3", () => {
  throw new Error("no binary for this machine");
});

describe("with Node's SQLite", async () => {
  await import("../storage/store.test.ts");
  await import("../storage/store-sqlite.test.ts");
  await import("../storage/store-settling.test.ts");
  await import("../storage/store-write-behind.test.ts");
  await import("../storage/raft-store.test.ts");
  await import("../db/sql/reader.test.ts");
});
