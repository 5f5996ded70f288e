import { createHash } from "node:crypto";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { saltProof } from "../../../src/cluster/control-plane/init-cluster.ts";
import { fromHex } from "../../../src/kernel/bytes.ts";
import { type HttpOutcome, type Outcome, SmallNode } from "./harness.ts";
import { gets, HEAVY_JSON, LARGE_ADD, largeSet, ROWS } from "./http-rows.ts";
import { BODY_BYTES, tinyContainers, VALUE_BYTES } from "./shapes.ts";

// Sends each route of the HTTP API its costliest inputs. All go to one node, so that what an input leaves in memory counts, too.

let node: SmallNode;
/** Of the cluster that `RealCluster` makes. */
const PROOF = saltProof({ id: "e2e", salt: fromHex("000102030405060708090a0b0c0d0e0f") }, (bytes) =>
  createHash("sha256").update(bytes).digest(),
);

beforeAll(async () => {
  node = await SmallNode.start();
});
afterAll(() => node?.stop());

let keys = 0;

for (const [route, row] of Object.entries(ROWS)) {
  if ("test" in row) continue;
  const [method = "", template = ""] = route.split(" ");
  describe(route, () => {
    it.each(Object.entries(row.inputs))("%s", async (_, { shape, gets: expected = /./, type, query = "" }) => {
      // A schema or a policy must not apply to the records of other rows.
      const bucket = template.includes("{key}") ? "b" : "configured";
      const path = (template + query)
        .replace("{bucket}", bucket)
        .replace("{key}", `key${keys++}`)
        .replace("{id}", row.id ?? "costly")
        .replace("{proof}", PROOF);
      const body = shape(row.bytes);
      expect(body.length).toBeLessThanOrEqual(row.bytes);
      const headers = { "content-type": type ?? "application/json" };
      const { detail } = await node.survives(async () => {
        const outcome = await node.http({ method: method.toUpperCase(), path, body, headers });
        return row.closes && outcome.status === 0 ? { ...outcome, kind: "refused" as const } : outcome;
      });
      expect(detail).toMatch(expected);
      // A refusal for its size would mean that the row has a wrong limit, and that nothing was tried.
      expect(detail).not.toMatch(/the body is .* bytes/);
    });
  });
}

const postBatch = (body: string | Uint8Array, headers = {}): Promise<HttpOutcome> =>
  node.http({ method: "POST", path: "/v1/batch", body, headers });

/** Sends the requests at once. At least one must be answered, and the others may get 503. */
async function together(requests: readonly (() => Promise<HttpOutcome>)[]): Promise<void> {
  await node.survives(async (): Promise<Outcome> => {
    const outcomes = await Promise.all(requests.map((send) => send()));
    const wrong = outcomes.find(({ kind, status }) => kind === "failed" || (kind === "refused" && status !== 503));
    const answered = outcomes.find(({ kind }) => kind === "answered");
    return wrong || !answered ? { kind: "failed", detail: wrong?.detail ?? "all were refused" } : answered;
  });
}

describe("several requests", () => {
  it("a body without a length is refused while it arrives", async () => {
    const send = (): Promise<HttpOutcome> =>
      postBatch(`{"items":[${tinyContainers(BODY_BYTES - 20)}]}`, { "transfer-encoding": "chunked" });
    expect((await node.survives(send)).detail).toMatch(/^413 .*MiB of memory/);
  });

  it("the heaviest JSON, 4 times at once", async () => {
    const body = Buffer.from(HEAVY_JSON(BODY_BYTES));
    await together(Array.from({ length: 4 }, () => () => postBatch(body)));
  });

  it("16 large sets at once", async () => {
    await together(Array.from({ length: 16 }, (_, n) => () => postBatch(largeSet(`together${n}`))));
  });

  it("12 large sets, one after the other, don't pile up in the caches", async () => {
    for (let n = 0; n < 12; n++) {
      const send = (): Promise<HttpOutcome> =>
        node.http({ method: "POST", path: `/v1/ops/b/cached${n}`, body: LARGE_ADD });
      expect((await node.survives(send)).detail).toMatch(/^200/);
    }
  });

  it("1,000 gets of a large value, 16 times at once", async () => {
    // JSON needs six characters for each of these bytes.
    const [body, headers] = ["\u0001".repeat(VALUE_BYTES), { "content-type": "text/plain" }];
    expect((await node.http({ method: "PUT", path: "/v1/kv/b/large", body, headers })).status).toBe(204);
    await together(Array.from({ length: 16 }, () => () => postBatch(gets("large"))));
  });
});
