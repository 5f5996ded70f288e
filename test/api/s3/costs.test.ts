import { expect, it, onTestFinished, vi } from "vitest";
import { dotsIn } from "../../../src/replica/api.ts";
import { StoredRecords } from "../../../src/replica/read/stored-records.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { withPorts } from "../gateway/ports.ts";
import { withBox } from "./box.ts";
import { type Client, content, outcomeOf, textsOf } from "./client.ts";

// What requests cost is counted here, and not timed.

const ALONE = { nodes: [{ name: "eu", region: "eu" }] };
const alone = (run: (at: Client, c: SimCluster) => Promise<void>): Promise<void> =>
  withBox(1, ([at], c) => run(at, c), {}, ALONE);

async function manifestsParsedBy(work: () => Promise<unknown>): Promise<number> {
  const parse = vi.spyOn(JSON, "parse");
  onTestFinished(() => parse.mockRestore());
  await work();
  const count = parse.mock.calls.filter(([text]) => text.startsWith('{"layout":1')).length;
  parse.mockRestore();
  return count;
}

async function putVersions(at: Client, count: number, body: Buffer<ArrayBuffer> | string = ""): Promise<string[]> {
  await at.setVersioning("/box", "Enabled");
  const answers = await Promise.all(Array.from({ length: count }, () => at.ask("PUT /box/k", body)));
  return answers.map(({ headers }) => headers.get("x-amz-version-id") ?? "");
}

const deletion = (objects: readonly (readonly [key: string, version?: string])[]): string =>
  `<Delete>${objects.map(([key, id]) => `<Object><Key>${key}</Key>${id ? `<VersionId>${id}</VersionId>` : ""}</Object>`).join("")}</Delete>`;

it("a request for a key parses and fetches only the versions that are new", () =>
  alone(async (at, c) => {
    const [first] = await putVersions(at, 50, content("a"));
    await at.ask("GET /box/k");
    await c.kernel.sleep(1_000);
    const looks = vi.spyOn(at.chunks.fetcher, "keep");
    const parsed = await manifestsParsedBy(async () => {
      await at.ask("PUT /box/k", content("b"));
      expect([await at.tries("GET /box/k"), await at.tries(`HEAD /box/k?versionId=${first}`)]).toEqual(["200", "200"]);
      await c.kernel.sleep(1_000);
    });
    expect(parsed).toBeLessThan(5);
    expect(looks.mock.calls.length).toBeLessThan(5);
  }));

it("many writes of one key at once are not all planned in one turn", () =>
  alone(async (at, c) => {
    const replica = c.replica("eu");
    const writeAll = replica.writeAll.bind(replica);
    let [waiting, most] = [0, 0];
    vi.spyOn(replica, "writeAll").mockImplementation((...asked) => {
      most = Math.max(most, ++waiting);
      return writeAll(...asked).finally(() => waiting--);
    });
    await putVersions(at, 60);
    expect([most, (await at.versions("/box")).length]).toEqual([4, 60]);
  }));

it("DeleteObjects removes the versions of one key with one write, and answers for each in its order", () =>
  alone(async (at, c) => {
    const [kept = "", ...ids] = await putVersions(at, 30);
    const marker = (await at.ask("DELETE /box/k")).headers.get("x-amz-version-id") ?? "";
    const dots = (): number => dotsIn(c.replica("eu").changes(() => false, null).seen);
    const before = dots();
    const named = [...ids, "unknown", marker];
    const answer = await at.ask("POST /box?delete", deletion([["", "a"], ...named.map((id) => ["k", id] as const)]));
    expect([textsOf(answer, "VersionId"), textsOf(answer, "DeleteMarkerVersionId"), textsOf(answer, "Code")]).toEqual([
      [...named, "a"],
      [marker],
      ["InvalidArgument"],
    ]);
    expect([dots() - before, (await at.versions("/box")).map(({ id }) => id)]).toEqual([1, [kept]]);
  }));

it("a page of ListParts reads its own parts only", () =>
  alone(async (at) => {
    const path = `/box/k?uploadId=${await at.begin("/box/k")}`;
    await Promise.all(Array.from({ length: 40 }, (_, i) => at.ask(`PUT ${path}&partNumber=${2 * i + 2}`, "")));
    const page = async (after: number): Promise<string[]> => {
      const answer = await at.ask(`GET ${path}&max-parts=2&part-number-marker=${after}`);
      return [...textsOf(answer, "PartNumber"), ...textsOf(answer, "IsTruncated")];
    };
    expect(await manifestsParsedBy(() => page(20))).toBeLessThan(6);
    expect([await page(0), await page(7), await page(76), await page(80)]).toEqual([
      ["2", "4", "true"],
      ["8", "10", "true"],
      ["78", "80", "false"],
      ["false"],
    ]);
  }));

it("XML with more than any call needs is refused before it is built", () =>
  alone(async (at) => {
    const refusalOf = async (inside: string): Promise<string> => {
      const answer = await at.ask("POST /box?delete", `<Delete>${inside}</Delete>`);
      return `${outcomeOf(answer)} ${textsOf(answer, "Message")}`;
    };
    expect(await refusalOf("<a/>".repeat(1e6))).toMatch(/^400 MalformedXML .*100000 elements/);
    expect(await refusalOf("&lt;".repeat(1e6))).toMatch(/^400 MalformedXML .*65536 characters/);
  }));

it("a start looks at two records of an ordinary bucket, and at all records of a bucket of objects", () =>
  alone(async (at, c) => {
    await at.ask("PUT /box/k", content("a"));
    for (let n = 0; n < 5; n++) await c.request("eu", { method: "PUT", path: `/v1/kv/plain/${n}`, body: "1" });
    const scan = vi.spyOn(StoredRecords.prototype, "page");
    onTestFinished(() => scan.mockRestore());
    await c.stop("eu");
    await c.start("eu");
    await c.kernel.sleep(10_000);
    const limitsIn = (name: string) => scan.mock.calls.flatMap(([bucket, , limit]) => (bucket === name ? [limit] : []));
    expect([limitsIn("plain"), limitsIn("box")]).toEqual([
      [1, 1],
      [1, 250, 250],
    ]);
  }));

it("a cluster without objects begins no work on chunks when lifecycle rules are due", () =>
  withPorts(1, { "s3.sweep_every": "1s" }, async (c) => {
    await c.kernel.sleep(5_000);
    expect(c.names.map((name) => c.member(name).running?.chunks.isBegun)).toEqual([false, false, false]);
  }));
