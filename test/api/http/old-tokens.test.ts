import { expect, test } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { actorDigestOf } from "../../../src/replica/types/actor-digest.ts";
import type { Json } from "./harness.ts";
import { type RealNode, realNode } from "./real-node.ts";

// Clients keep feed tokens and contexts through an upgrade. All bytes here were recorded at feature level 4, with the
// cluster id and the salt of `testConfig`. The tokens were issued after the first two entries.

/** Entries of us-1. Its first run assigned 1 to `a`. Its second run added 6 to `n`, and assigned 3 to `c`. */
const ENTRIES = {
  a: "CQphODcyNzQ3Yy0xFnVzLTFAa2YxMm90OGcuMDAwMDAwMDEBAWIBYYDQlf-8MQAACWFub255bW91cwEAABBhcHBsaWNhdGlvbi9qc29uATEA",
  n: "CQphODcyNzQ3Yy0yFnVzLTFAbGtkaWQ1b2cuMDAwMDAwMDIBAWIBboDQlf-8MQEACWFub255bW91cwEAAQAGAAAAAA",
  c: "CQphODcyNzQ3Yy0zFnVzLTFAbGtkaWQ1b2cuMDAwMDAwMDIBAWIBY4DQlf-8MQIACWFub255bW91cwEAABBhcHBsaWNhdGlvbi9qc29uATMA",
};
const BETWEEN_RUNS_MS = 1_650_000_000_000;

const TOKENS = {
  "all runs":
    "AQMUMEB6enp6enp6enouMDAwMDAwMDAWdXMtMUBrZjEyb3Q4Zy4wMDAwMDAwMRZ1cy0xQGxrZGlkNW9nLjAwMDAwMDAyBhYBAgE2AQEBgIAEAQCA" +
    "_7DpCYGABAEAiPeV_7wxgoAEAQDGu_KICIWABAEAAVt9-yRtDIUIXGqL10WRZQU",
  "an ended run":
    "AgEEdXMtMYDop92CMAECFDBAenp6enp6enp6LjAwMDAwMDAwFnVzLTFAbGtkaWQ1b2cuMDAwMDAwMDIGFgEBATYAgIAEAQCA_7DpCYGABAEAiPeV" +
    "_7wxgoAEAQDGu_KICIWABAEAAR-ZQi7Lg04pfaxb9a_nnnw",
  "a sum for each writer":
    "AQEUMEB6enp6enp6enouMDAwMDAwMDAHgIAEAQCA_7DpCYGABAEAiPeV_7wxgoAEAQDGu_KICIWABAEAAYaABAEAkKid5geHgAQBAPGE1qEK2NuX" +
    "gAMBAAKU_PyUtN97GaxxFeUz2hXl",
  "one sum for all writers":
    "AQEUMEB6enp6enp6enouMDAwMDAwMDAHgIAEAQCA_7DpCYGABAEAiPeV_7wxgoAEAQDGu_KICIWABAEAAYaABAEAkKid5geHgAQBAPGE1qEKgIAI" +
    "AQACoStGlpbggXHErMmLKNm_-A",
};
const FORMS = Object.keys(TOKENS) as (keyof typeof TOKENS)[];

/** The context of the counter `n`. It names a dot, and no counts. */
const CONTEXT = "ARZ1cy0xQGxrZGlkNW9nLjAwMDAwMDAyAQEB.c10674ac6fd287afb7bb55dc8a9bfeae";

async function nodeWith(...keys: (keyof typeof ENTRIES)[]): Promise<RealNode> {
  const node = await realNode({}, { shards: 0, holds: false });
  for (const key of keys) await node.replica.receive([new Uint8Array(Buffer.from(ENTRIES[key], "base64url"))]);
  return node;
}

function endFirstRun({ replica }: RealNode): void {
  const { endedRuns } = replica.owners;
  const digest = actorDigestOf(endedRuns.vectors(), "us-1", BETWEEN_RUNS_MS);
  endedRuns.agree(new Map([["us-1", { node: "us-1", beforeMs: BETWEEN_RUNS_MS, edition: 1, ...digest }]]));
  endedRuns.verify();
}

/** What a reader receives until it is up to date: the keys of records, and the kinds of other events except tokens. */
async function resumed(node: RealNode, token: string): Promise<string[]> {
  const headers = { accept: "application/x-ndjson" };
  const response = await node.call("GET", `/v1/changes?bucket=b&since=${token}`, { headers });
  expect(response.status).toBe(200);
  const events: Json[] = [];
  for await (const bytes of present(response.body, "a feed is a stream")) {
    const lines = Buffer.from(bytes).toString().split("\n");
    events.push(...lines.filter((line) => line !== "").map((line) => JSON.parse(line)));
    if (events.some(({ kind, data }) => kind === "token" && data === undefined)) break;
  }
  return events.filter(({ kind }) => kind !== "token").map(({ kind, data }) => (kind === "record" ? data.key : kind));
}

test.each(FORMS)("a feed resumes from a token with %s, and sends only the later change", async (form) => {
  const node = await nodeWith("a", "n", "c");
  endFirstRun(node);
  expect(await resumed(node, TOKENS[form])).toEqual(["c"]);
});

test("a node that doesn't know that a run has ended sends the writes of that run again", async () => {
  expect(await resumed(await nodeWith("a", "n", "c"), TOKENS["an ended run"])).toEqual(["a", "c"]);
});

test.each(["a sum for each writer", "one sum for all writers"] as const)(
  "a token with %s gets a snapshot from a node whose log leads to other vectors",
  async (form) => {
    expect(await resumed(await nodeWith("a", "c"), TOKENS[form])).toEqual(["snapshot", "a", "c"]);
  },
);

test.each(FORMS)("a token with %s gets a snapshot after its bucket has moved to a home", async (form) => {
  expect(await resumed(await realNode({}, { shards: 4, holds: false }), TOKENS[form])).toEqual(["snapshot"]);
});

test.each(FORMS)("a batch that names a token with %s replaces only what the reader has seen", async (form) => {
  const node = await nodeWith("a", "n", "c");
  endFirstRun(node);
  const items = ["a", "c"].map((key) => ({ action: "put", bucket: "b", key, value: "new" }));
  await node.json("POST", "/v1/batch?atomic", { seen: TOKENS[form], items });
  const valuesOf = async (key: string): Promise<string[]> => {
    const { cells } = (await node.replica.read({ bucket: "b", key })).row;
    const contents = [...cells.values()].map(({ content }) => content);
    return contents.flatMap((content) => (content.kind === "register" ? [`${Buffer.from(content.bytes)}`] : [])).sort();
  };
  expect([await valuesOf("a"), await valuesOf("c")]).toEqual([['"new"'], ['"new"', "3"]]);
});

test("a delete with an old context of a counter removes only the counts that its writer saw", async () => {
  const node = await nodeWith("n");
  expect(await node.json("POST", "/v1/ops/b/n", { ops: [{ op: "increment", by: 1 }] })).toBe(7);
  const deleted = await node.call("DELETE", "/v1/kv/b/n", { headers: { "starling-context": CONTEXT } });
  expect(deleted.ok).toBe(true);
  expect(await node.json("GET", "/v1/kv/b/n")).toBe(1);
});
