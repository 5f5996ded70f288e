import { expect, it } from "vitest";
import type { Json } from "../../api/http/harness.ts";
import { type Client, said, type Team, withTeam } from "../rules/team.ts";
import { assign, feedOf, field, increment, removeField } from "./kit.ts";

// Devices are not trusted: the names in an edit must not remove what its author may not change.

const GUARDED = "update(approvedBy=unchanged,votes=unchanged):app/";
const NOT_HERE = "409 seen-not-here";
const DELETE = { action: "delete" };
const withOps = (...ops: object[]): object => ({ action: "ops", ops });

let edits = 0;

function batchOf(item: object, edit: object, more: object = {}): Json {
  const n = ++edits;
  const items = [{ bucket: "app", key: "k", ...item, edit: { id: 2 ** 40 + n, n, ...edit } }];
  return { seen: "", late: true, edits: { device: "phone", marks: {} }, items, ...more };
}

function send(client: Client, ...batch: Parameters<typeof batchOf>): Promise<string> {
  return said(client("POST /v1/batch?atomic", batchOf(...batch)));
}

/** The names of the record's fields, and the token of the change feed. */
async function seenAt({ c }: Team, node: string, key = "k"): Promise<{ names: Json; seen: string }> {
  const events = await feedOf(c, node, "bucket=app&device=reader");
  const { names } = events.find(({ data }) => data?.key === key)?.data ?? {};
  return { names, seen: events.findLast(({ kind }) => kind === "token").token };
}

async function write(team: Team, node: string, ...ops: object[]): Promise<void> {
  expect(await said(team.at(node)("POST /v1/ops/app/k", { ops }))).toBe("ok");
  await team.c.kernel.sleep(1_000);
}

async function afterHealing(team: Team): Promise<unknown> {
  team.c.heal();
  await team.c.kernel.sleep(15_000);
  const [eu, us] = [await team.at("eu")("GET /v1/kv/app/k"), await team.at("us")("GET /v1/kv/app/k")];
  const [value, other] = [eu, us].map(({ status, json }) => (status === 200 ? json : status));
  expect(other).toEqual(value);
  return value;
}

it("a member can hide an absent value of a field that it may change, and of no other field", () =>
  withTeam(async (team) => {
    await team.allow(`read:app/ ${GUARDED} delete(author={sub}):app/`);
    await write(team, "eu", field("author", assign("ada")));
    team.c.cutRegion("us");
    // One write, so both values have the same id.
    await write(team, "us", field("approvedBy", assign("eve")), field("title", assign("a")));
    const { names, seen } = await seenAt(team, "us");
    const [ada, named] = [team.person("ada"), { names: [[names.approvedBy]] }];
    const id = Number(names.approvedBy);
    const behind = { edits: { device: "phone", marks: { 0: { upTo: 900, has: [[0, 900]], heard: [] } } } };
    expect([
      await send(ada, withOps(removeField("approvedBy")), named, { seen }),
      await send(ada, withOps(removeField("approvedBy")), { ...named, namesMissing: true }),
      await send(ada, withOps(removeField("approvedBy")), { names: [[]], own: [[id, id]] }, behind),
      await send(ada, withOps(field("approvedBy", removeField("inner"))), named, { seen }),
      await send(ada, DELETE, named, { seen }),
      await send(ada, withOps(removeField("title")), { names: [[names.title, names.approvedBy]] }, { seen }),
    ]).toEqual([NOT_HERE, NOT_HERE, NOT_HERE, NOT_HERE, NOT_HERE, "ok"]);
    expect(await afterHealing(team)).toEqual({ author: "ada", approvedBy: "eve" });
    expect(await send(ada, withOps(removeField("approvedBy")), named, { seen })).toBe("422 forbidden-field approvedBy");
  }));

it.each(["delete", "delete(author={sub})"])(
  "a member with the right %s can't remove only a guarded field by it",
  (right) =>
    withTeam(async (team) => {
      await team.allow(`read:app/ ${GUARDED} ${right}:app/`);
      await write(team, "eu", field("author", assign("ada")), field("votes", increment(6)));
      team.c.cutRegion("us");
      await write(team, "us", field("approvedBy", assign("eve")));
      const { names, seen } = await seenAt(team, "us");
      const deleting = (...all: string[]): Promise<string> =>
        send(team.person("ada"), DELETE, { names: [all] }, { seen });
      expect(await deleting(names.approvedBy)).toBe(NOT_HERE);
      const whole = { author: "ada", votes: 6, approvedBy: "eve" };
      expect(await afterHealing(team)).toEqual(whole);
      for (const name of [names.approvedBy, names.votes.replace(",0,6,", ",4,6,")])
        expect(await deleting(name)).toBe("409 partial-delete");
      expect(await afterHealing(team)).toEqual(whole);
      expect(await deleting(names.author, names.votes, names.approvedBy)).toBe("ok");
      expect(await afterHealing(team)).toBe(404);
    }),
);

it("a member that may only create can't hide a record that its node lacks", () =>
  withTeam(async (team) => {
    await team.allow("read:app/ create:app/");
    team.c.cutRegion("us");
    await write(team, "us", field("title", assign("a")));
    const { names, seen } = await seenAt(team, "us");
    const [ada, named] = [team.person("ada"), { names: [[names.title]] }];
    expect([
      await send(ada, withOps(removeField("title")), named, { seen }),
      await send(ada, withOps(field("title", assign("b"))), named, { seen }),
      await send(ada, withOps(assign("b")), named, { seen }),
      await send(ada, DELETE, named, { seen }),
    ]).toEqual([NOT_HERE, NOT_HERE, NOT_HERE, NOT_HERE]);
    expect(await afterHealing(team)).toEqual({ title: "a" });
    expect(await send(ada, DELETE, named, { seen })).toBe("403 delete");
  }));

it("a member can't cancel the counts of a guarded counter that its node lacks, whatever token it sends", () =>
  withTeam(async (team) => {
    await team.allow(`read:app/ ${GUARDED} delete(author={sub}):app/`);
    await write(team, "us", field("author", assign("ada")), field("votes", increment(6)));
    const old = await seenAt(team, "eu");
    team.c.cutRegion("us");
    await write(team, "us", field("votes", increment(4)));
    const { names, seen } = await seenAt(team, "us");
    // The MAC of a range doesn't cover its start.
    const named = { names: [[names.votes.replace(",0,10,", ",6,10,")]] };
    expect(named.names).not.toEqual([[names.votes]]);
    for (const token of [seen, old.seen, ""])
      for (const item of [withOps(removeField("votes")), withOps(field("votes", { op: "reset" })), DELETE])
        await send(team.person("ada"), item, named, { seen: token });
    expect(await afterHealing(team)).toEqual({ author: "ada", votes: 10 });
  }));

it("a range that the cluster has not given out is refused", () =>
  withTeam(async (team) => {
    await team.allow("read:app/ write:app/");
    await team.must("POST /v1/ops/app/other", { ops: [field("votes", increment(9))] });
    await write(team, "eu", field("votes", increment(6)));
    const real: string = (await seenAt(team, "eu")).names.votes;
    const forged = [
      real.replace(",0,6,", ",0,1000,"),
      `${real.replace(",0,6,", ",0,1000,")}@6`,
      `${real}@1000`,
      real.replace(",0,6,", ",7,6,"),
      real.replace("+", "-"),
      real.replace("+eu", "+us"),
      real.replace(/:\d+,/, ":77,"),
      real.slice(0, -1),
      (await seenAt(team, "eu", "other")).names.votes,
    ];
    const ada = team.person("ada");
    for (const name of forged) {
      expect(await send(ada, withOps(removeField("votes")), { names: [[name]] }), name).toBe("400 bad-item");
      const counts = [[["votes"], name]];
      expect(await send(ada, withOps(field("votes", increment(6))), { names: [[]], counts }), name).toBe(
        "400 bad-item",
      );
    }
    await write(team, "eu", field("votes", increment(1)));
    expect(await send(ada, withOps(removeField("votes")), { names: [[real]] })).toBe("ok");
    expect(await afterHealing(team)).toEqual({ votes: 1 });
  }));

it("bad input in `edit` and `edits` is refused with its reason, and changes nothing", () =>
  withTeam(async (team) => {
    await team.allow("read:app/ write:app/ write:other/");
    await write(team, "eu", field("votes", increment(6)));
    const range: string = (await seenAt(team, "eu")).names.votes;
    const of = (edit: object, more?: object): Json =>
      batchOf(withOps(field("votes", increment(1))), { names: [[]], ...edit }, more);
    const removing = (...names: string[]): Json => batchOf(DELETE, { names: [names] });
    const withSecond = (change: object): Json => {
      const batch = of({});
      return { ...batch, items: [...batch.items, { ...batch.items[0], ...change }] };
    };
    const device = (change: object): Json => of({}, { edits: { device: "phone", marks: {}, ...change } });
    const cases: [batch: Json, reason: RegExp][] = [
      [of({ id: -1 }), /edit\.id/],
      [of({ id: 2 ** 53 }), /edit\.id/],
      [of({ n: 0 }), /edit\.n/],
      [of({ colour: "red" }), /colour/],
      [of({ names: [] }), /one list for each operation/],
      [of({ names: ["1"] }), /edit\.names/],
      [of({ own: [[2, 1]] }), /must ascend/],
      [of({ own: [[0, 2 ** 52]] }), /at most \d+ ids/],
      [of({ incarnations: ["a"] }), /edit\.incarnations/],
      [of({ shown: ["x"] }), /"x" is not a name/],
      [of({ unseen: [{ path: [], elements: [{}] }] }), /a set holds/],
      [of({ counts: [[["votes"], range]] }), /amounts that the edit counts/],
      [removing(""), /"" is not a name/],
      [removing("1.5"), /is not a name/],
      [removing("9".repeat(16)), /is not a name/],
      [removing(`1=${"9".repeat(39)}`), /is not a name/],
      [removing(range.replace(/:\d+,/, `:${"9".repeat(16)},`)), /is not a name/],
      [of({}, { edits: undefined }), /needs edits and seen/],
      [of({}, { seen: undefined }), /seen/],
      [device({ device: "a/b" }), /edits\.device/],
      [device({ marks: { first: { upTo: 0, has: [], heard: [] } } }), /edits\.marks/],
      [device({ inDoubt: -1 }), /edits\.inDoubt/],
      [withSecond({}), /each key once/],
      [withSecond({ bucket: "other" }), /one bucket/],
      [withSecond({ key: "second", edit: undefined }), /member edit in each item/],
      [of({}, { items: [] }), /item|one bucket/],
    ];
    const ada = team.person("ada");
    for (const [batch, reason] of cases) {
      const { status, json } = await ada("POST /v1/batch?atomic", batch);
      expect.soft([status, json.detail], JSON.stringify(batch)).toEqual([400, expect.stringMatching(reason)]);
    }
    expect((await ada("POST /v1/batch", of({}))).json.detail).toMatch(/atomic/);
    // The largest value that a name can have is stored in a tombstone.
    const stock = batchOf(DELETE, { names: [[`1=${"9".repeat(38)}`]], namesMissing: true });
    expect((await ada("POST /v1/batch?atomic", stock)).status).toBe(200);
    expect(await afterHealing(team)).toEqual({ votes: 6 });
  }));
