import { expect, test } from "vitest";
import { recording, refused } from "./recording.ts";
import { served } from "./served.ts";

const answer = (...lines: object[]): Response =>
  new Response(lines.map((line) => `${JSON.stringify(line)}\n`).join(""));
const token = (name: string): object => ({ kind: "token", token: name });
const record = (value: string): object => ({ kind: "record", data: { key: "notice", type: "register", value } });

test("changes go on from the last token, and begin anew when a stream ends within a snapshot", async () => {
  const { asked, shop } = recording((_, n) => {
    if (n === 1) return answer({ kind: "snapshot", data: {} }, record("a"), token("t1"));
    if (n === 2) return answer(token("t1"), { kind: "snapshot", data: {} }, record("b"));
    return n === 3 ? answer({ kind: "snapshot", data: {} }, record("b"), token("t2")) : refused();
  });
  const told: string[] = [];
  const follow = async (): Promise<void> => {
    for await (const change of shop.changes()) told.push(change.kind);
  };
  await expect(follow()).rejects.toMatchObject({ status: 400 });
  expect(asked.map(({ path }) => new URLSearchParams(path.split("?")[1]).get("since"))).toEqual([
    null,
    "t1",
    null,
    "t2",
  ]);
  expect(told.join(" ")).toBe("snapshot record live live snapshot record snapshot record live");
});

test("changes begin anew with a snapshot if the cluster was restored, and so doesn't know the token", async () => {
  const problem = { type: "bad-feed", title: "bad feed", status: 400, detail: "no token of this cluster" };
  const { asked, shop } = recording((_, n) => {
    if (n === 1)
      return new Response(JSON.stringify(problem), {
        status: 400,
        headers: { "content-type": "application/problem+json", "starling-node": "eu" },
      });
    return n === 2 ? answer({ kind: "snapshot", data: {} }, record("a")) : refused();
  });
  const told: string[] = [];
  const follow = async (): Promise<void> => {
    for await (const change of shop.changes({ since: "old" })) told.push(change.kind);
  };
  await expect(follow()).rejects.toMatchObject({ status: 400 });
  expect(told).toEqual(["snapshot", "record"]);
  expect(asked[1]?.path).not.toContain("since");
});

/** What a job is told that ends at the first `live`. */
async function untilLive({ starling }: Awaited<ReturnType<typeof served>>, since: unknown) {
  const keys: string[] = [];
  for await (const change of starling.bucket("shop").changes({ since: since as string })) {
    if (change.kind === "live") return { keys, token: change.token };
    if (change.kind === "record") keys.push(change.key);
  }
  throw new Error("the stream has ended");
}

test("a stream that goes on from a token is live after the changes that its reader has missed", async () => {
  const kit = await served();
  let { token: since } = await untilLive(kit, undefined);
  for (const keys of [["a"], [], ["b", "c"]]) {
    for (const key of keys) await kit.starling.bucket("shop").at(key).set(1);
    const told = await untilLive(kit, since);
    expect(told.keys.sort()).toEqual(keys);
    since = told.token;
  }
});

test("null, which a store gives for a token that it lacks, asks for all records", async () => {
  const kit = await served();
  await kit.starling.bucket("shop").at("a").set(1);
  expect((await untilLive(kit, null)).keys).toEqual(["a"]);
});
