import { readdirSync, readFileSync } from "node:fs";
import { expect, it } from "vitest";
import { CARRIED_HEADERS } from "../../../src/api/http/forward/tunnel.ts";

const API = new URL("../../../src/api/", import.meta.url);

/** The code that runs only at the node that a client has asked: it admits the client, streams a file, or answers about the cluster. */
const AT_ENTRY =
  /^(?:http\/(?:startup\/|security\/|cluster\/|placement\/|app\.ts|files\/downloads\.ts|handler\/control\.ts)|listener\/(?!body\.ts|request\.ts))/;
/** Headers that other code reads, and that a holder must not get. */
const NOT_CARRIED = [
  // The node that a device has asked compresses what all holders tell.
  "accept-encoding",
  // The holder uses no address of its own in an answer about data.
  "host",
  // A call that was sent on is never passed on again.
  "starling-forward",
  // `Starling-Record` only chooses the shard. Its constant is imported, so the search finds the constant's name.
  "RECORD_HEADER",
];

/** The names in `headers.get(…)` and `headers.has(…)`, also where a constant of the same file has the name. */
function headersReadIn(source: string): string[] {
  return [...source.matchAll(/headers\??\.(?:get|has)\((?:"([^"]+)"|([A-Z_]+))\)/g)].map(
    ([, name, constant]) => name ?? new RegExp(`const ${constant} = "([^"]+)"`).exec(source)?.[1] ?? `${constant}`,
  );
}

it("a holder gets each request header that handlers of data read, and no other", () => {
  const files = readdirSync(API, { recursive: true, encoding: "utf8" }).filter(
    (file) => /^(?:http|listener)\/.*\.ts$/.test(file) && !AT_ENTRY.test(file),
  );
  const read = new Set(files.flatMap((file) => headersReadIn(readFileSync(new URL(file, API), "utf8"))));
  expect([...read].sort()).toEqual([...CARRIED_HEADERS, ...NOT_CARRIED].sort());
});
