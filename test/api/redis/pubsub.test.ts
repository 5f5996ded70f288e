import { expect, it } from "vitest";
import { grantOf } from "../../../src/client/app/grants.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { settingsOf } from "../../runtime/config/settings-of.ts";
import { simulatedIssuer, trustIn } from "../../security/oidc/persons.ts";
import { seedsFor } from "../../seed.ts";
import { DISK_TOKEN, type SimCluster } from "../../sim/cluster.ts";
import { connect, ONE_NODE, withRedis } from "./cluster.ts";
import type { Value } from "./resp.ts";
import { expectReplies } from "./script.ts";

type Client = Awaited<ReturnType<typeof connect>>;

function withPubSub(
  run: (c: SimCluster) => Promise<void>,
  options: Parameters<typeof withRedis>[2] = {},
): Promise<void> {
  return withRedis(run, {}, options);
}

async function subscriber(c: SimCluster, node: string, command = "SUBSCRIBE news", token?: string): Promise<Client> {
  const client = await connect(c, node);
  if (token) expect(await client.send(`AUTH ${token}`)).toBe("+OK");
  expect(await client.send(command)).toEqual([
    ...command.split(" ").map((word, at) => (at ? word : word.toLowerCase())),
    1,
  ]);
  return client;
}

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, n) => from + n);
const messagesOf = ({ pushed }: Client): Value[] =>
  pushed.map((push) => (Array.isArray(push) ? (push.at(-1) ?? null) : push));
const numbersOf = (client: Client): number[] => messagesOf(client).map((text) => Number.parseInt(String(text), 10));
const publish = (client: Client, numbers: readonly number[], bytes = 0): Promise<Value[]> =>
  client.pipeline(...numbers.map((n) => ["PUBLISH", "news", `${n}`.padEnd(bytes, "\xff")]));

async function metric(c: SimCluster, node: string, name: string): Promise<number> {
  const { text } = await clientAt(c, node)("GET /metrics");
  return Number(new RegExp(`^${name} (\\d+)`, "m").exec(text)?.[1]);
}

async function timeOf(c: SimCluster, work: Promise<unknown>): Promise<number> {
  const startMs = c.kernel.nowMs;
  await work;
  return c.kernel.nowMs - startMs;
}

it.each(["before", "in mid-stream", "and healed in mid-stream", "in one direction"])(
  "10,000 messages arrive once and in order with a link cut %s",
  (when) =>
    withPubSub(async (c) => {
      const subscribers = await Promise.all(c.names.map((node) => subscriber(c, node)));
      const publisher = await connect(c, "eu");
      if (when === "before") {
        c.kernel.cut("eu", "us");
        await c.kernel.sleep(10_000);
      }
      for (const round of range(0, 100)) {
        if (round === 30 && when === "in one direction") c.kernel.links.cutOneWay("us", "eu");
        else if (round === 30) c.kernel.cut("eu", "us");
        if (round === 60 && when.includes("healed")) c.heal();
        expect(new Set(await publish(publisher, range(100 * round, 100 * round + 100)))).toEqual(new Set([1]));
        await c.kernel.sleep(100);
      }
      await c.kernel.sleep(2_000);
      for (const each of subscribers) expect(numbersOf(each)).toEqual(range(0, 10_000));
      expect(await publisher.send("PUBSUB NUMSUB news other")).toEqual(["news", 3, "other", 0]);
      expect(await metric(c, "eu", "starling_pubsub_published_total")).toBe(10_000);
      expect(await metric(c, "us", "starling_pubsub_delivered_total")).toBe(10_000);
      expect(await metric(c, "eu", "starling_pubsub_dropped_total")).toBe(0);
    }),
);

it.each(seedsFor("pubsub", { regression: [1, 2], gate: 2, all: 30 }))(
  "messages arrive at most once, in order and never late, through cuts, loss, stalls and crashes: seed %i",
  (seed) =>
    withPubSub(
      async (c) => {
        const [rng, publisher, sentAtMs] = [seededRng(seed), await connect(c, "eu"), [] as number[]];
        const runs = [await subscriber(c, "us")];
        const received: number[] = [];
        const cut = (a: string, b: string) => () => c.kernel.links.cutOneWay(a, b);
        const restart = async (): Promise<void> => {
          c.crash("us");
          c.start("us");
          for (let next = null; !next; await c.kernel.sleep(50)) {
            next = await subscriber(c, "us").catch(() => null);
            if (next) runs.push(next);
          }
        };
        const faults = [
          ...[cut("eu", "us"), cut("us", "eu"), cut("ap", "us"), cut("ap", "eu"), () => c.heal(), () => c.heal()],
          () => c.kernel.links.setQuality("eu", "us", { lossPercent: rng.below(30) }),
          () => c.stall("us", rng.below(12_000)),
          restart,
        ];
        const step = async (): Promise<void> => {
          await publish(publisher, [sentAtMs.push(c.kernel.nowMs) - 1]);
          await c.kernel.sleep(100);
          const fresh = runs.flatMap(numbersOf).slice(received.length);
          for (const n of fresh) expect(c.kernel.nowMs - (sentAtMs[n] ?? 0)).toBeLessThan(13_000);
          received.push(...fresh);
        };
        for (const _ of range(0, 400)) {
          if (rng.below(15) === 0) await faults[rng.below(faults.length)]?.();
          await step();
        }
        c.heal();
        c.kernel.links.setQuality("eu", "us", { lossPercent: 0 });
        for (const _ of range(0, 200)) await step();
        expect(received).toEqual([...new Set(received)].sort((a, b) => a - b));
        expect(received).toEqual(expect.arrayContaining(range(570, 590)));
      },
      { seed },
    ),
);

it("a node that restarts doesn't deliver a message again whose receipt was lost", () =>
  withPubSub(async (c) => {
    const [before, publisher] = [await subscriber(c, "us"), await connect(c, "eu")];
    await publish(publisher, [0]);
    await c.kernel.sleep(1_000);
    c.kernel.links.cutOneWay("us", "eu");
    await publish(publisher, [1]);
    await c.kernel.sleep(200);
    c.crash("us");
    c.start("us");
    await c.kernel.sleep(500);
    const after = await subscriber(c, "us");
    await publish(publisher, [2]);
    await c.kernel.sleep(5_000);
    expect([numbersOf(before), numbersOf(after)]).toEqual([[0, 1], [2]]);
  }));

it("a partitioned or stalled node delays nobody, and doesn't get the messages later", () =>
  withPubSub(async (c) => {
    const [us, ap, publisher] = [await subscriber(c, "us"), await subscriber(c, "ap"), await connect(c, "eu")];
    await publish(publisher, [0]);
    await c.kernel.sleep(1_000);
    c.stall("us", 9_000);
    await publish(publisher, [1]);
    await c.kernel.sleep(20_000);
    c.cutRegion("us");
    await c.kernel.sleep(20_000);
    const counting = publisher.send("PUBSUB NUMSUB news");
    expect(await timeOf(c, counting)).toBeLessThan(500);
    expect(await counting).toEqual(["news", 1]);
    c.kernel.links.setQuality("eu", "ap", { delayMs: 1, jitterMs: 0 });
    expect(await timeOf(c, publish(publisher, range(2, 42), 2 ** 20))).toBeLessThan(2_000);
    // The queue has room for 31 of these messages.
    expect(await metric(c, "eu", "starling_pubsub_dropped_total")).toBe(1 + 9);
    await c.kernel.sleep(6_000);
    c.heal();
    await c.kernel.sleep(10_000);
    await publish(publisher, [42]);
    await c.kernel.sleep(1_000);
    expect([numbersOf(us), numbersOf(ap)]).toEqual([[0, 42], range(0, 43)]);
  }));

it("a flood on a slow link slows its publisher, loses nothing, and doesn't delay replication", () =>
  withPubSub(async (c) => {
    for (const other of ["us", "ap"]) c.kernel.links.setQuality("eu", other, { delayMs: 150, jitterMs: 0 });
    const [us, reader] = [await subscriber(c, "us"), await connect(c, "us")];
    const [publisher, writer] = [await connect(c, "eu"), await connect(c, "eu")];
    const flood = timeOf(c, publish(publisher, range(0, 100), 100_000));
    for (const n of range(0, 5)) {
      await c.kernel.sleep(1_000);
      await writer.send(`SET k ${n}`);
      await c.kernel.sleep(200);
      expect(await reader.send("GET k")).toBe(`${n}`);
    }
    expect(await flood).toBeGreaterThan(6_000);
    await c.until(() => us.pushed.length === 100, 30_000, "all messages");
    expect(numbersOf(us)).toEqual(range(0, 100));
  }));

it("a node without a Redis port gets no messages, and the first one once it has a port", () =>
  withPubSub(async (c) => {
    await c.stop("us");
    c.start("us", (config) => ({ ...config, settings: settingsOf({}) }));
    await c.kernel.sleep(10_000);
    let bytesToUs = 0;
    c.kernel.links.onSent = ({ to, bytes }) => {
      if (to.name === "us") bytesToUs += bytes.length;
    };
    const publisher = await connect(c, "eu");
    for (const n of range(0, 3)) await Promise.all([publish(publisher, [n], 100_000), c.kernel.sleep(2_000)]);
    expect(bytesToUs).toBeLessThan(100_000);
    expect(await metric(c, "eu", "starling_pubsub_dropped_total")).toBe(0);
    await c.stop("us");
    c.start("us");
    await c.kernel.sleep(500);
    const us = await subscriber(c, "us");
    await publish(publisher, [3]);
    await c.kernel.sleep(3_000);
    expect(numbersOf(us)).toEqual([3]);
  }));

it("PUBSUB covers all nodes, also just after a link has broken, and a node that stops sends its last messages", () =>
  withPubSub(async (c) => {
    const us = await subscriber(c, "us");
    for (const node of ["us", "ap"]) await subscriber(c, node, "PSUBSCRIBE n*");
    await subscriber(c, "ap", "SSUBSCRIBE news");
    const client = await connect(c, "eu");
    await expectReplies(client, [["PUBSUB NUMPAT", 1]]);
    c.kernel.cut("eu", "us");
    await expectReplies(client, [
      ["PUBSUB CHANNELS n*", ["news"]],
      ["PUBSUB SHARDNUMSUB news", ["news", 1]],
    ]);
    await publish(await connect(c, "ap"), [1]);
    await c.stop("ap");
    await c.kernel.sleep(1_000);
    expect(numbersOf(us)).toEqual([1]);
  }));

it("a PUBLISH in a transaction is sent in order, and only after a commit", () =>
  withPubSub(async (c) => {
    const us = await subscriber(c, "us");
    await expectReplies(await connect(c, "eu"), [
      ["PUBLISH news 1; MULTI; PUBLISH news 2; SET k v; PUBLISH news 3; EXEC", [0, "+OK", 0]],
      ["MULTI; PUBLISH news 97; DISCARD", "+OK"],
      ["MULTI; PUBLISH news 98; SET k v EX 315360001; EXEC", /^-ERR bad-ttl/],
      ["MULTI; PUBLISH news 99; SUBSCRIBE news; EXEC", /^-EXECABORT/],
      ["PUBLISH news 4", 0],
    ]);
    await c.kernel.sleep(1_000);
    expect(numbersOf(us)).toEqual([1, 2, 3, 4]);
  }));

it("subscriptions and messages have limits, and a slow subscriber is disconnected", () =>
  withPubSub(async (c) => {
    const [slow, client] = [await subscriber(c, "eu"), await connect(c, "eu")];
    const patterns = (from: number, count: number): string =>
      `PSUBSCRIBE ${range(from, from + count)
        .map((n) => `${n}${"?".repeat(255)}`)
        .join(" ")}`;
    await expectReplies(client, [
      [`PUBLISH news ${"x".repeat(2 ** 20 + 1)}`, /a message has at most 1048576 bytes/],
      [`SUBSCRIBE a ${"x".repeat(1_025)}`, /^-ERR key-too-large/],
      ["SUBSCRIBE \xff", /a channel must be UTF-8/],
      [`SUBSCRIBE ${range(0, 10_001).join(" ")}`, /at most 10000 channels/],
      [`PUBSUB NUMSUB ${range(0, 1_001).join(" ")}`, /at most 1000 channels/],
      [patterns(0, 17), /the patterns of a connection cost at most 4096/],
      ["PUBSUB NUMPAT", 0],
    ]);
    const holders = await Promise.all(range(0, 4).map(() => connect(c, "eu")));
    for (const [at, holder] of holders.entries()) await holder.send(patterns(16 * at, 16));
    await expectReplies(client, [["PSUBSCRIBE *", /the patterns of a node cost at most 16384/]]);
    holders[0]?.stream.close();
    await c.kernel.sleep(100);
    await subscriber(c, "eu", "PSUBSCRIBE other*");

    slow.stream.pause(true);
    const receivers = await publish(client, range(0, 70), 2 ** 20);
    expect([receivers[60], receivers[69]]).toEqual([1, 0]);

    const many = await connect(c, "eu");
    for (const n of range(0, 11)) {
      void many.send(["SUBSCRIBE", ...range(10_000 * n, 10_000 * n + 10_000).map(String)]);
      await c.kernel.sleep(100);
    }
    expect(many.pushed.at(-1)).toEqual(["subscribe", "99999", 100_000]);
    await expectReplies(client, [
      ["PUBSUB NUMSUB 99999 100000", ["99999", 1, "100000", 0]],
      ["PUBSUB CHANNELS", /lists at most 1048576 bytes/],
    ]);
  }, ONE_NODE));

it("channels have the rights of keys, and a subscriber that loses them is disconnected", () =>
  withPubSub(
    async (c) => {
      const admin = clientAt(c, "eu");
      const setRole = (role: string, ...rights: string[]) =>
        admin(`PUT /v1/roles/${role}`, { grants: rights.map(grantOf) });
      const tokenOf = async (role: string, ...rights: string[]): Promise<string> => {
        await setRole(role, ...rights);
        return (await admin("POST /v1/tokens", { roles: [role], label: role })).json.secret;
      };
      const wallMs = (): number => c.member("eu").node?.clock.wallMs() ?? 0;
      const issuer = simulatedIssuer(c.kernel, wallMs);
      await setRole("user", "read:redis-channels/user/{sub}/", "create:redis-channels/user/{sub}/");
      await admin("PUT /v1/issuers/shop", { ...trustIn(issuer, "user"), skewMs: 1_000 });
      const jwt = issuer.token("ada", { exp: Math.floor(wallMs() / 1_000) + 20 });
      const [app, gone] = [await tokenOf("app", "read:redis*", "write:redis*"), await tokenOf("gone", "read:redis*")];
      const narrowed = await tokenOf("narrowed", "read:redis*");
      await c.kernel.sleep(1_000);
      const ada = await subscriber(c, "us", "PSUBSCRIBE user/*", jwt);
      const revoked = await subscriber(c, "us", "SUBSCRIBE user/bob/a", gone);
      const exact = await subscriber(c, "us", "SUBSCRIBE user/bob/a", narrowed);
      const wide = await subscriber(c, "us", "PSUBSCRIBE *", narrowed);
      await subscriber(c, "ap", "SUBSCRIBE user/ada/a", DISK_TOKEN);
      await expectReplies(await connect(c, "eu"), [
        ...["SUBSCRIBE a", "UNSUBSCRIBE", "PUBLISH a b", "PUBSUB NUMPAT"].map((each) => [each, /^-NOAUTH /] as const),
        [`AUTH ${jwt}; SUBSCRIBE user/ada/a user/bob/a`, /^-NOPERM /],
        ["PUBLISH user/ada/a hi", /^-NOPERM /],
        ["PUBSUB NUMSUB user/bob/a", /^-NOPERM /],
        ["PUBSUB CHANNELS", ["user/ada/a"]],
        ["PUBSUB NUMPAT", 0],
        [`AUTH ${await tokenOf("other", "read:other")}; PSUBSCRIBE *`, /^-NOPERM /],
      ]);
      const publisher = await connect(c, "eu");
      await publisher.pipeline(`AUTH ${app}`, "PUBLISH user/ada/a 1", "PUBLISH user/bob/a 2");
      await c.kernel.sleep(1_000);
      await admin(`DELETE /v1/tokens/${gone.split(".")[0]}`);
      await setRole("narrowed", "read:redis-channels/user/ada/");
      await admin("PUT /v1/limits/app", { writes: 2 });
      await c.kernel.sleep(500);
      await expectReplies(publisher, [
        ["PUBLISH user/ada/a 3; PUBLISH user/bob/a 4; PUBLISH a 5", /too-many-requests/],
      ]);
      await c.kernel.sleep(30_000);
      expect([ada, revoked, exact, wide].map((client) => [...messagesOf(client), client.isClosed])).toEqual([
        ["1", "3", expect.stringMatching(/^-NOAUTH /), true],
        ["2", expect.stringMatching(/^-NOAUTH /), true],
        ["2", expect.stringMatching(/^-NOPERM /), true],
        ["1", "2", "3", false],
      ]);
    },
    { secured: true },
  ));

it("a subscriber stops receiving the channels of a team that it has left", () =>
  withPubSub(
    async (c) => {
      const admin = clientAt(c, "eu");
      await admin("PUT /v1/roles/member", { grants: [grantOf("read:redis-channels/team/{sub in members/}/")] });
      const token = (await admin("POST /v1/tokens", { roles: ["member"], label: "ada" })).json.secret;
      const owner = await connect(c, "eu");
      await owner.send(`AUTH ${DISK_TOKEN}`);
      const change = (op: string, team: string) =>
        admin(`POST /v1/ops/redis-channels/members/${team}`, { ops: [{ op, elements: ["ada"] }] });
      for (const team of ["red", "blue"]) expect((await change("add", team)).status).toBe(200);
      await c.kernel.sleep(1_000);
      const exact = await subscriber(c, "eu", "SUBSCRIBE team/red/chat", token);
      const wide = await subscriber(c, "eu", "PSUBSCRIBE team/*", token);
      await owner.send("PUBLISH team/red/chat 1");
      await change("remove", "red");
      await c.kernel.sleep(500);
      expect([...messagesOf(exact), exact.isClosed]).toEqual(["1", expect.stringMatching(/^-NOPERM /), true]);
      await owner.pipeline("PUBLISH team/red/chat 2", "PUBLISH team/blue/chat 3");
      await c.kernel.sleep(500);
      expect(messagesOf(wide)).toEqual(["1", "3"]);
    },
    { ...ONE_NODE, secured: true },
  ));
