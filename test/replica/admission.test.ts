import { expect, test } from "vitest";
import type { Op } from "../../crdt/index.ts";
import { checkRequest, checkRowSize } from "../../src/replica/limits/admission.ts";
import { SETTING_NAMES } from "../../src/runtime/config/settings.ts";
import { testConfig } from "../api/http/harness.ts";

const { limits } = testConfig(0, { keyBytes: 4, valueBytes: 4, rowBytes: 4, opsPerRequest: 1 });
const long = new Uint8Array(5);
const write = (ops: Op[], key = "k") => checkRequest({ bucket: "b", key, ops, seen: "blind", author: "a" }, limits);
const assign = (bytes: Uint8Array, path: string[] = []): Op => ({
  path,
  slot: { op: "assign", contentType: "text/plain", bytes },
});

test.each([
  ["key", () => write([], "a key")],
  ["field's name", () => write([assign(new Uint8Array(), ["field"])])],
  ["value", () => write([assign(long)])],
  ["element", () => write([{ path: [], slot: { op: "add", elements: [long] } }])],
  ["list of operations", () => write([assign(new Uint8Array()), assign(new Uint8Array())])],
  ["record", () => checkRowSize(0, 5, limits)],
])("a %s that is too large is refused by the name of a setting", (_, refused) => {
  let said = "";
  try {
    refused();
  } catch (error) {
    said = String(error);
  }
  expect(SETTING_NAMES).toContain(/\((limits\.\w+)\)/.exec(said)?.[1] ?? said);
});
