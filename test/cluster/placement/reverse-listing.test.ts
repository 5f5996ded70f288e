import { expect, it } from "vitest";
import { BASE_LEVEL } from "../../../src/kernel/features.ts";
import { runningAt } from "../../sim/homes.ts";
import { type Ask, clientAt, keysIn, OUTSIDE, pagesOf, puts, shardOf, withHome } from "./records-kit.ts";

// Listings with `reverse` and `after`, compared with a sorted array.

const NAMES = ["a", "a!", "é", "\uffff", "😀", "\u{10ffff}"];
const KEYS = NAMES.flatMap((name) => [name, `${name}/`, ...NAMES.map((inner) => `${name}/${inner}`), `${name}/a/b`]);

const byBytes = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));

interface Listing {
  readonly reverse: boolean;
  readonly prefix: string;
  readonly delimiter: string;
  readonly after: string;
  readonly limit: number;
}

function expectedNames(keys: readonly string[], { reverse, prefix, delimiter, after }: Listing): string[] {
  const sign = reverse ? -1 : 1;
  const names = keys
    .filter((key) => key.startsWith(prefix) && (after === "" || sign * byBytes(key, after) > 0))
    .map((key) => {
      const at = delimiter === "" ? -1 : key.indexOf(delimiter, prefix.length);
      return at < 0 ? key : key.slice(0, at + 1);
    });
  return [...new Set(names)].filter((name) => name !== after).sort((a, b) => sign * byBytes(a, b));
}

async function expectListings(clients: readonly Ask[], bucket: string, keys: readonly string[]): Promise<void> {
  let count = 0;
  for (const reverse of [true, false])
    for (const prefix of ["", "é/"])
      for (const delimiter of ["", "/"])
        for (const after of ["", "a/", "b", "é/a", "é/é", "😀/\uffff"]) {
          const listing = { reverse, prefix, delimiter, after, limit: [4, 100, 11, 7, 25][count++ % 5] ?? 1 };
          const query = new URLSearchParams(Object.entries(listing).map(([name, value]) => [name, String(value)]));
          const pages = await pagesOf(clients, `/v1/kv/${bucket}?values&${query}`);
          const order = (a: string, b: string): number => (reverse ? byBytes(b, a) : byBytes(a, b));
          const names = pages.flatMap((page) => {
            const [own, folders] = [keysIn(page), page.json.folders ?? []];
            expect([own, folders]).toEqual([own.toSorted(order), folders.toSorted(order)]);
            expect(page.json.items.map(({ value }: { value: string }) => value)).toEqual(own);
            expect(own.length + folders.length).toBeLessThanOrEqual(listing.limit);
            return [...own, ...folders].sort(order);
          });
          expect(names, JSON.stringify([bucket, listing])).toEqual(expectedNames(keys, listing));
        }
}

it("a listing has the keys and folders after its start, in both directions, with and without shards", () =>
  withHome(1, {}, async (c) => {
    const clients = [clientAt(c, OUTSIDE), clientAt(c, "eu1")] as const;
    expect(new Set(KEYS.map((key) => shardOf(c, key).number)).size).toBe(4);
    for (const bucket of ["homed", "plain"]) {
      await clients[0]("POST /v1/batch?w=all", { items: puts(bucket, KEYS) });
      await expectListings(clients, bucket, KEYS);
    }
    const cursorOf = async (query: string) => (await clients[0](`GET /v1/kv/homed?limit=1${query}`)).json.cursor;
    for (const query of [`cursor=${await cursorOf("&reverse")}`, `reverse&cursor=${await cursorOf("")}`])
      expect((await clients[0](`GET /v1/kv/homed?${query}`)).json.type).toBe("bad-cursor");
  }));

it("a reverse listing of a home is refused while a holder may be too old to know the direction", () =>
  withHome(3, {}, async (c) => {
    const { plane } = runningAt(c, OUTSIDE);
    Object.defineProperty(plane, "state", { value: { ...plane.state, featureLevel: BASE_LEVEL } });
    const ask = clientAt(c, OUTSIDE);
    expect(await ask("GET /v1/kv/homed?reverse")).toMatchObject({ status: 409, json: { type: "level-not-final" } });
    for (const path of ["homed?after=a", "plain?reverse"]) expect((await ask(`GET /v1/kv/${path}`)).status).toBe(200);
  }));

it("a caller with rules on keys gets only those keys, in both directions", () =>
  withHome(
    2,
    {},
    async (c) => {
      const admin = clientAt(c, OUTSIDE);
      const patterns = ["a", "a!/", "é/", "😀", "😀/a", "😀/😀"];
      const grants = ["homed", "plain"].flatMap((bucketPrefix) =>
        patterns.map((keyPattern) => ({ verb: "read", bucketPrefix, keyPattern })),
      );
      expect(await admin("PUT /v1/roles/some", { grants })).toMatchObject({ status: 200 });
      const { secret } = (await admin("POST /v1/tokens", { roles: ["some"] })).json;
      const ruled: Ask = (request) => admin(request, undefined, { authorization: `Bearer ${secret}` });
      const readable = KEYS.filter((key) =>
        patterns.some((it) => (it.endsWith("/") ? key.startsWith(it) : key === it)),
      );
      for (const bucket of ["homed", "plain"]) {
        await admin("POST /v1/batch?w=all", { items: puts(bucket, KEYS) });
        await expectListings([ruled], bucket, readable);
      }
    },
    { secured: true },
  ));
