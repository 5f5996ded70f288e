import { expect, onTestFinished, test, vi } from "vitest";
import { type Attachment, type Counter, connect, type MapOf, type Register } from "../../src/client/index.ts";

// Calls of one client that overlap, before a node that answers only when the test lets it.

interface Cases {
  [key: `case/${string}`]: MapOf<{ note: Register<string>; name: Register<string>; fed: Counter; photo: Attachment }>;
  notice: Register<string>;
}

const jwt = (sub: string): string => `h.${Buffer.from(JSON.stringify({ sub })).toString("base64url")}.s`;

function slowNode() {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const open: { said: string; answer: () => void }[] = [];
  const signedIn = { name: "bob" };
  const starling = connect({
    nodes: ["http://eu"],
    timeoutMs: 600_000,
    token: () => jwt(signedIn.name),
    async fetch(url, init) {
      const headers = new Headers(init?.headers);
      const said = headers.get("starling-reason") ?? `${init?.method} ${String(url).split("/")[4]}`;
      await new Promise<void>((answer) => open.push({ said, answer }));
      return Response.json(
        { parts: [] },
        { status: said === "refused" ? 409 : 200, headers: { "starling-node": "eu" } },
      );
    },
  });
  /** Answers round by round until the calls have ended, and returns the requests that were under way together. */
  async function rounds(calls: readonly Promise<unknown>[]): Promise<string[][]> {
    const all: string[][] = [];
    let isOver = false;
    void Promise.allSettled(calls).then(() => (isOver = true));
    while (!isOver) {
      await vi.advanceTimersByTimeAsync(0);
      if (open.length > 0) all.push(open.map(({ said }) => said).sort());
      for (const { answer } of open.splice(0)) answer();
    }
    return all;
  }
  return { starling, cases: starling.bucket<Cases>("cases"), signedIn, rounds };
}

test("a write waits for the earlier ones that it would replace, also if they fail, and for no others", async () => {
  const { starling, cases, rounds } = slowNode();
  const one = cases.at("case/1");
  const calls = [
    one.edit((it) => it.note.set("h"), { reason: "refused" }),
    cases.edit((at) => at("case/1").note.set("he"), { reason: "same field" }),
    one.edit((it) => it.name.set("Spike"), { reason: "other field" }),
    one.edit((it) => it.fed.increment(), { reason: "count" }),
    one.edit((it) => it.fed.increment(), { reason: "count" }),
    one.edit((it) => it.fed.reset(), { reason: "reset" }),
    one.delete({ reason: "delete" }),
    one.edit((it) => it.fed.increment(), { reason: "anew" }),
    cases.at("case/2").delete({ reason: "other record" }),
    starling.withSession().bucket<Cases>("cases").at("case/1").delete({ reason: "other session" }),
  ];
  expect(await rounds(calls)).toEqual([
    ["count", "count", "other field", "other record", "other session", "refused"],
    ["reset", "same field"],
    ["delete"],
    ["anew"],
  ]);
});

test("a write waits for the earlier ones of its record that have another TTL or condition", async () => {
  const { cases, rounds } = slowNode();
  const terms = [
    { ttl: "3s" },
    { ttl: "3s" },
    { ttl: "none" },
    {},
    { onlyIf: "present" },
    { onlyIf: "present" },
  ] as const;
  const calls = terms.map((one, at) =>
    cases.at("case/1").edit((it) => it.fed.increment(), { ...one, reason: `${at}` }),
  );
  const last = cases.edit((at) => at("case/1", { onlyIf: "absent" }).note.set("new"), { reason: "6" });
  expect(await rounds([...calls, last])).toEqual([["0", "1"], ["2"], ["3"], ["4", "5"], ["6"]]);
});

test("a delete doesn't overtake an upload", async () => {
  const { cases, rounds } = slowNode();
  const one = cases.at("case/1");
  const calls = [one.edit((it) => it.photo.attach(new Uint8Array(1))), one.delete()];
  expect(await rounds(calls)).toEqual([["GET uploads"], ["PUT uploads"], ["POST ops"], ["DELETE kv"]]);
});

test("10,000 values of one register are sent in their order", { timeout: 120_000 }, async () => {
  const { cases, rounds } = slowNode();
  const values = Array.from({ length: 10_000 }, (_, at) => `${at}`);
  const calls = values.map((reason) => cases.at("notice").set(reason, { reason }));
  expect(await rounds(calls)).toEqual(values.map((value) => [value]));
});

test("a write that uploads, reads or waits first is not sent for the next person", async () => {
  const { cases, signedIn, rounds } = slowNode();
  const calls = [
    cases.at("case/1").edit((it) => it.photo.attach(new Uint8Array(1))),
    cases.edit((at) => at("case/2").photo.attach(new Uint8Array(1))),
    cases.at("case/1").delete(),
    cases.at("notice").update(() => "by bob"),
  ];
  signedIn.name = "cy";
  expect(await rounds(calls)).toEqual([["GET kv", "GET uploads", "GET uploads"]]);
  for (const call of calls) await expect(call).rejects.toMatchObject({ name: "StarlingError", slug: "other-person" });
});
