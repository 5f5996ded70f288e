import { describe, expect, it } from "vitest";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, sendJson } from "../homes.ts";
import type { ClientResponse } from "../http.ts";
import { del, put } from "./kit.ts";

// A write that is based on a read keeps the record's expiry, and the values that the read didn't show
// (src/db/records/read-basis.ts).

const read = (c: SimCluster, query = ""): Promise<ClientResponse> =>
  c.request("eu", { method: "GET", path: `/v1/kv/b/k${query}` });

/** Runs a test on a record in which "shown" wins against the concurrent "hidden". Both expire in an hour. */
function withHiddenValue(run: (c: SimCluster) => Promise<void>): Promise<void> {
  return inCluster(1, async (c) => {
    await founded(c);
    c.cutRegion("eu");
    await put(c, "us", "k", "hidden", "?ttl=1h");
    await c.kernel.sleep(1_000);
    await put(c, "eu", "k", "shown", "?ttl=1h");
    c.heal();
    await c.converged(30_000);
    await run(c);
  });
}

async function valuesIn(c: SimCluster): Promise<unknown[]> {
  const response = await read(c, "?siblings");
  if (response.status === 404) return [];
  const { siblings } = (await response.json()) as { siblings: { value: string }[] };
  return siblings.map(({ value }) => value).sort();
}

const expiryIn = async (c: SimCluster): Promise<string | null> => (await read(c)).headers.get("starling-expires");

describe.each([
  ["if-match", "etag"],
  ["starling-context", "starling-context"],
])("a write with %s", (header, source) => {
  const basedOn = ({ headers }: ClientResponse): Record<string, string> => ({ [header]: headers.get(source) ?? "" });

  it("keeps the expiry, and the value that a plain read didn't show", () =>
    withHiddenValue(async (c) => {
      const expiry = await expiryIn(c);
      expect(expiry).not.toBeNull();
      await put(c, "eu", "k", "new", "", basedOn(await read(c)));
      expect([await valuesIn(c), await expiryIn(c)]).toEqual([["hidden", "new"], expiry]);
    }));

  it("replaces all values after a read that listed them, and sets the expiry that it names", () =>
    withHiddenValue(async (c) => {
      const expiry = await expiryIn(c);
      await put(c, "eu", "k", "new", "", basedOn(await read(c, "?siblings")));
      expect([await valuesIn(c), await expiryIn(c)]).toEqual([["new"], expiry]);
      await put(c, "eu", "k", "last", "?ttl=none", basedOn(await read(c, "?view=record")));
      expect([await valuesIn(c), await expiryIn(c)]).toEqual([["last"], null]);
    }));

  it("deletes only the value that was read, and gives no tag or context for the one that appears", () =>
    withHiddenValue(async (c) => {
      const { status, headers } = await del(c, "eu", "k", basedOn(await read(c)));
      expect([status, headers.get("etag"), await valuesIn(c)]).toEqual([204, null, ["hidden"]]);
      await put(c, "eu", "k", "new", "", { "starling-context": headers.get("starling-context") ?? "" });
      expect(await valuesIn(c)).toEqual(["hidden", "new"]);
    }));
});

it.each([
  ["ifMatch", "etag"],
  ["context", "context"],
])("a batch's put with %s keeps the expiry, and the value that its get didn't show", (member, source) =>
  withHiddenValue(async (c) => {
    const send = async (item: object): Promise<Record<string, unknown>> => {
      const response = await sendJson(c, "eu", "POST", "/v1/batch", { items: [{ bucket: "b", key: "k", ...item }] });
      return JSON.parse(await response.text()).results[0];
    };
    const expiry = await expiryIn(c);
    await send({ action: "put", value: "new", [member]: (await send({ action: "get" }))[source] });
    expect([await valuesIn(c), await expiryIn(c)]).toEqual([["hidden", "new"], expiry]);
  }),
);

it.each([{}, { "if-match": "*" }])("a PUT with the headers %j replaces all values and the expiry", (headers) =>
  withHiddenValue(async (c) => {
    await put(c, "eu", "k", "new", "", headers);
    expect([await valuesIn(c), await expiryIn(c)]).toEqual([["new"], null]);
  }),
);

it("a write with the context of a 404 doesn't get the expiry of a record that its author never saw", () =>
  inCluster(1, async (c) => {
    await founded(c);
    const context = (await read(c)).headers.get("starling-context") ?? "";
    await put(c, "eu", "k", "brief", "?ttl=10s");
    await put(c, "eu", "k", "lasting", "", { "starling-context": context });
    await c.kernel.sleep(20_000);
    expect(await valuesIn(c)).toEqual(["lasting"]);
  }));

it("a write that keeps the expiry gets the shorter TTL of a concurrent PUT, as in either order", () =>
  inCluster(1, async (c) => {
    await founded(c);
    await put(c, "eu", "k", "old", "?ttl=1h");
    await c.converged();
    const context = (await read(c)).headers.get("starling-context") ?? "";
    c.cutRegion("eu");
    await put(c, "eu", "k", "edited", "", { "starling-context": context });
    await put(c, "us", "k", "brief", "?ttl=60s");
    c.heal();
    await c.converged(30_000);
    expect(await valuesIn(c)).toEqual(["brief", "edited"]);
    await c.kernel.sleep(60_000);
    expect(await valuesIn(c)).toEqual([]);
  }));
