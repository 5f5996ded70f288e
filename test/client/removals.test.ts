import { expect, test } from "vitest";
import {
  type Counter,
  connect,
  type Hold,
  type MapOf,
  type Options,
  type Register,
  type SetOf,
} from "../../src/client/index.ts";
import { preload } from "../../src/client/preload.ts";
import { lasting } from "./recording.ts";
import { served } from "./served.ts";

// test/sim/scenarios/session-removals.test.ts shows when a node refuses a write that needs its session.

interface Teams {
  team: MapOf<{ name: Register<string>; members: SetOf<string> }>;
  [key: `count/${number}`]: Counter;
  cart: Hold;
}

/** A client whose first node lacks what each session has seen. */
async function behindACut(options: Partial<Options> = {}) {
  const { node } = await served();
  const send: NonNullable<Options["fetch"]> = async (url, init) => {
    const { host, pathname, search } = new URL(String(url));
    if (host !== "us" || !new Headers(init?.headers).get("prefer")?.includes("session"))
      return node.call(init?.method ?? "GET", pathname + search, init);
    const headers = { "content-type": "application/problem+json", "starling-node": "us" };
    return new Response(JSON.stringify({ type: "session-not-met" }), { status: 504, headers });
  };
  return connect({ nodes: ["http://us"], fetch: send, ...options }).bucket<Teams>("b");
}

test("removals and conditions need their session, and other writes don't", async () => {
  const teams = await behindACut();
  const team = teams.at("team");
  await team.edit((it) => it.members.add("bob"));
  await teams.edit((at) => at("team").name.set("remove"));
  for (const removal of [
    () => team.delete(),
    () => team.edit((it) => it.name.set("Red"), { onlyIf: "present" }),
    () => teams.edit((at) => at("team", { onlyIf: "present" }).name.set("Red")),
    () => team.edit((it) => it.members.remove("bob"), { returnsValue: false }),
    () => team.edit((it) => it.name.drop()),
    () => teams.edit((at) => at("team").members.clear()),
    () => teams.edit((at) => at("team").delete()),
    () => team.edit((it) => it.members.add("eve"), { ttl: "none" }),
    () => team.edit((it) => it.members.add("eve"), { ttl: "2s" }),
    () => teams.edit((at) => at("team", { ttl: "none" }).members.add("eve")),
  ])
    await expect(removal()).rejects.toMatchObject({ name: "StarlingError", slug: "session-not-met" });
});

test("a count needs its session in the last 1,000 records that this has deleted", async () => {
  const teams = await behindACut();
  for (let n = 0; n <= 1_000; n++) await expect(teams.at(`count/${n}`).delete()).rejects.toThrow();
  const count = (n: number) => teams.at(`count/${n}`).edit((it) => it.increment(), { ttl: "1m" });
  expect(await count(0)).toBe(1);
  await expect(count(1)).rejects.toMatchObject({ slug: "session-not-met" });
});

test("a client that takes older answers removes what its node has", async () => {
  const team = (await behindACut({ evenIfOlder: true })).at("team");
  await team.edit((it) => it.members.add("ada", "bob"));
  expect(await team.edit((it) => it.members.remove("bob"))).toEqual({ members: ["ada"] });
});

test("a removal that needs its session goes to the next node, which has it", async () => {
  const team = (await behindACut({ nodes: ["http://us", "http://eu"] })).at("team");
  await team.edit((it) => it.members.add("ada", "bob"));
  expect(await team.edit((it) => it.members.remove("bob"), { returnsValue: false })).toBeUndefined();
  expect(await team.get()).toEqual({ members: ["ada"] });
});

test("delete() of a field names the call that is meant", async () => {
  const team = (await behindACut()).at("team");
  await expect(team.edit((it) => Reflect.get(it.name, "delete")())).rejects.toThrow("call drop()");
});

test("a removal carries the session of the record that a watch shows, and no other request does", async () => {
  const lines = [
    { kind: "record", session: "told", data: { key: "team", type: "map", value: { name: "Red" } } },
    { kind: "token", token: "t" },
  ];
  const sessions: (string | null)[] = [];
  const send: NonNullable<Options["fetch"]> = async (url, init) => {
    const headers = { "starling-node": "us" };
    const text = lines.map((line) => `${JSON.stringify(line)}\n`).join("");
    if (String(url).includes("/changes")) return new Response(lasting(text).body, { headers });
    sessions.push(new Headers(init?.headers).get("starling-session"));
    return new Response(null, { status: 204, headers });
  };
  const starling = connect({ nodes: ["http://us"], fetch: send });
  const teams = starling.bucket<Teams>("b");
  const watched = teams.watch("", () => {});
  await expect.poll(() => watched.now.isLive).toBe(true);
  await teams.at("team").delete();
  await teams.edit((at) => at("team").name.drop());
  await teams.at("team").edit((it) => it.members.add("eve"));
  await starling.bucket<Teams>("other").at("team").delete();
  watched.stop();
  expect(sessions).toEqual(["told", "told", null, null]);
});

test("a removal carries the last session with which each node has told its record, also to a stream that has ended", async () => {
  const told = [["eu", "eu-1"], ["us", "us-1"], ["us", "us-2"], ["ap"]];
  let sent: string | null = null;
  const send: NonNullable<Options["fetch"]> = async (_, init) => {
    const [node = "us", session] = told.shift() ?? [];
    const record = { kind: "record", session, data: { key: "team", type: "map", value: {} } };
    const lines = [{ kind: "snapshot" }, record, { kind: "token", token: "t" }];
    sent = new Headers(init?.headers).get("starling-session");
    return streamOf(node, lines);
  };
  const teams = connect({ nodes: ["http://any"], fetch: send }).bucket<Teams>("b");
  while (told.length > 0) await preload(teams);
  await teams.at("team").delete();
  expect(sent).toBe("us-2, eu-1");
});

test("a snapshot within a connection ends the sessions of all nodes, whose writes may be lost", async () => {
  const record = { kind: "record", data: { key: "team", type: "map", value: {} } };
  const token = { kind: "token", token: "t" };
  const streams = new Map<string, object[]>([
    ["eu", [{ ...record, session: "lost" }, token]],
    ["us", [{ ...token, data: {} }, { kind: "snapshot" }, record, token]],
  ]).entries();
  let sent: string | null = "";
  const send: NonNullable<Options["fetch"]> = async (_, init) => {
    const [node = "us", lines = []] = streams.next().value ?? [];
    sent = new Headers(init?.headers).get("starling-session");
    return streamOf(node, lines);
  };
  const teams = connect({ nodes: ["http://any"], fetch: send }).bucket<Teams>("b");
  await preload(teams);
  await preload(teams);
  await teams.at("team").delete();
  expect(sent).toBeNull();
});

function streamOf(node: string, lines: readonly object[]): Response {
  return new Response(lines.map((line) => `${JSON.stringify(line)}\n`).join(""), {
    headers: { "starling-node": node },
  });
}

test("the cancellation of a hold needs its session, and so does each count in a stock that the session has deleted", async () => {
  const teams = await behindACut();
  const [stock, cart] = [teams.at("count/1"), teams.at("cart")];
  for (const write of [
    () => cart.giveBack(),
    () => stock.delete(),
    () => stock.edit((it) => it.take()),
    () => stock.edit((it) => it.giveBack()),
    () => cart.hold(stock, (it) => it.take(), { ttl: "1m" }),
  ])
    await expect(write()).rejects.toMatchObject({ slug: "session-not-met" });
});
