import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ClientRecord } from "./client-record.ts";
import { ANSWER_MS, freePorts, RealCluster, until } from "./cluster.ts";
import { missing } from "./faults.ts";
import { FOLDER, NPM_NEEDS, redisClient } from "./redis/libraries.ts";

// Socket.IO, rate-limiter-flexible and redlock run in three regions, each of which has one node.

const REGIONS = ["eu", "us", "ap"] as const;
type Region = (typeof REGIONS)[number];
const WITHOUT_EU: [string, string][] = [
  ["eu", "us"],
  ["eu", "ap"],
];

// The libraries aren't installed where the compiler looks, so these types describe the parts that the tests use.
interface Redis {
  on(event: "error", listener: () => void): Redis;
  keys(pattern: string): Promise<string[]>;
  pttl(key: string): Promise<number>;
  disconnect(): void;
}
interface Limiter {
  consume(user: string): Promise<unknown>;
  get(user: string): Promise<{ consumedPoints: number } | null>;
}
interface Chat {
  readonly server: {
    emit(event: "news", message: unknown): void;
    fetchSockets(): Promise<{ data: { user: string } }[]>;
  };
  readonly received: unknown[];
  close(): Promise<void>;
}

const lacking = missing(...Object.keys(NPM_NEEDS));
if (lacking) console.warn(`Limiters and broadcasts are skipped (install: ${Object.values(NPM_NEEDS).join(", ")})`);
const load = createRequire(FOLDER);

/** The test at one node records the versions. */
const records = {
  socketIo: new ClientRecord(redisClient("@socket.io/redis-adapter")),
  limiter: new ClientRecord(redisClient("rate-limiter-flexible")),
  redlock: new ClientRecord(redisClient("redlock")),
};

let cluster: RealCluster;
let ports: Record<Region, number>;
let clients: Record<Region, Redis>;

async function inEachRegion<T>(make: (region: Region) => T | Promise<T>): Promise<Record<Region, T>> {
  const [eu, us, ap] = (await Promise.all(REGIONS.map(make))) as [T, T, T];
  return { eu, us, ap };
}

const everywhere = <T>(value: T): Record<Region, T> => ({ eu: value, us: value, ap: value });
const urlOf = (region: Region): string => `redis://127.0.0.1:${ports[region]}`;

function startNode(region: Region): Promise<unknown> {
  return cluster.start(region, { STARLING_REDIS_BIND: `127.0.0.1:${ports[region]}` });
}

beforeAll(async () => {
  if (lacking) return;
  cluster = await RealCluster.make(REGIONS, { secured: false });
  ports = await inEachRegion(async () => (await freePorts(1))[0] ?? 0);
  await inEachRegion(startNode);
  await cluster.founded();
  const { Redis } = load("ioredis");
  // Commands wait for a node that is down, and the errors of the attempts to reconnect are expected.
  const options = { maxRetriesPerRequest: null, retryStrategy: () => 100 };
  clients = await inEachRegion((region): Redis => new Redis(urlOf(region), options).on("error", () => {}));
});
afterAll(async () => {
  for (const client of Object.values(clients ?? {})) client.disconnect();
  await cluster?.stopAll();
});

describe.skipIf(lacking !== "")("Socket.IO", () => {
  const MESSAGES = Array.from({ length: 10_000 }, (_, i) => i);
  let chats: Record<Region, Chat>;

  /** Messages are lost until a node has a path to another node, so the sender repeats a probe until it has arrived. */
  async function untilReachable(from: Region): Promise<void> {
    const probe = `probe ${performance.now()}`;
    const hasArrived = async (): Promise<boolean> => {
      chats[from].server.emit("news", probe);
      return REGIONS.every((region) => chats[region].received.includes(probe));
    };
    await until(`all regions receive from ${from}`, hasArrived, ANSWER_MS);
  }

  async function expectBroadcast(from: Region, messages: readonly number[]): Promise<void> {
    for (const region of REGIONS) chats[region].received.length = 0;
    for (const message of [...messages, "end"]) chats[from].server.emit("news", message);
    const hasEnded = async (): Promise<boolean> => REGIONS.every((region) => chats[region].received.includes("end"));
    await until("the last message arrives", hasEnded, ANSWER_MS);
    const numbers = await inEachRegion((region) => chats[region].received.filter(Number.isInteger));
    expect(numbers).toEqual(everywhere(messages));
  }

  async function expectAllSockets(): Promise<void> {
    const users = async (region: Region): Promise<string[]> =>
      (await chats[region].server.fetchSockets()).map(({ data }) => data.user).sort();
    expect(await inEachRegion(users)).toEqual(everywhere(["ap", "eu", "us"]));
  }

  beforeAll(async () => {
    const { startChat } = await import(`${FOLDER}chat.mjs`);
    chats = await inEachRegion((region): Promise<Chat> => startChat(urlOf(region), region));
    await inEachRegion(untilReachable);
  });
  afterAll(async () => {
    await cluster.network({});
    await inEachRegion((region) => chats[region].close());
  });

  it("broadcasts from each region, and finds the sockets of all regions", async () => {
    for (const region of REGIONS) await expectBroadcast(region, [1, 2, 3]);
    await expectAllSockets();
    records.socketIo.works("broadcasts and `fetchSockets` across three regions");
  });

  it("delivers 10,000 messages once and in order", async () => {
    await expectBroadcast("eu", MESSAGES);
  });

  it("delivers 10,000 messages once and in order, and finds all sockets, while one link is cut", async () => {
    await cluster.network({ cut: [["eu", "us"]] });
    await inEachRegion(untilReachable);
    await expectBroadcast("eu", MESSAGES);
    await expectAllSockets();
    records.socketIo.works("10,000 messages arrive once and in order (also while one link is cut)");
  });
});

describe.skipIf(lacking !== "")("redlock", () => {
  it("gives one lock to both sides of a partition", async () => {
    const Redlock = load("redlock");
    const take = (region: Region): Promise<boolean> =>
      new Redlock([clients[region]], { retryCount: 0 }).lock("job", 600_000).then(
        () => true,
        () => false,
      );
    await cluster.network({ cut: WITHOUT_EU });
    expect([await take("eu"), await take("eu"), await take("us")]).toEqual([true, false, true]);
    await cluster.network({});
    records.redlock.works("excludes the clients of one node during a partition");
    records.redlock.differs("clients at two nodes can hold the same lock");
  });
});

describe.skipIf(lacking !== "")("rate-limiter-flexible", () => {
  const USERS = ["ada", "bob", "cy"];

  function limiterAt(region: Region, options: object): Limiter {
    const { RateLimiterRedis } = load("rate-limiter-flexible");
    return new RateLimiterRedis({ storeClient: clients[region], ...options });
  }

  /** The library rejects with an Error if the server fails, and with a result if the user has no points left. */
  function passes(limiter: Limiter, user: string): Promise<boolean> {
    return limiter.consume(user).then(
      () => true,
      (reason: unknown) => (reason instanceof Error ? Promise.reject(reason) : false),
    );
  }

  /** A node that has just started refuses commands for a moment. */
  function ignoreCatchingUp(error: Error): null {
    if (error.message.startsWith("UNAVAILABLE catching-up")) return null;
    throw error;
  }

  /** ioredis doesn't repeat a transaction whose replies had begun when its node was killed. */
  function ignoreKill(error: Error): null {
    return error.name === "AbortError" ? null : ignoreCatchingUp(error);
  }

  it("lets exactly the limit of 500 simultaneous requests from 10 connections pass at one node", async () => {
    const { Redis } = load("ioredis");
    const connections = Array.from({ length: 10 }, (): Redis => new Redis(urlOf("eu")));
    const requests = connections.flatMap((storeClient) => {
      const limiter = limiterAt("eu", { storeClient, keyPrefix: "crowd", points: 100, duration: 600 });
      return Array.from({ length: 50 }, () => passes(limiter, "ada"));
    });
    const results = await Promise.all(requests);
    for (const connection of connections) connection.disconnect();
    expect(results.filter(Boolean)).toHaveLength(100);
  });

  it("allows the whole limit on each side of a partition, and adds the counts up afterwards", async () => {
    const limiters = await inEachRegion((region) => limiterAt(region, { keyPrefix: "sum", points: 2, duration: 600 }));
    await cluster.network({ cut: WITHOUT_EU });
    for (const limiter of [limiters.eu, limiters.us])
      expect(await Promise.all([1, 2, 3].map(() => passes(limiter, "ada")))).toEqual([true, true, false]);
    await cluster.network({});
    await cluster.converged();
    const consumed = await inEachRegion(async (region) => (await limiters[region].get("ada"))?.consumedPoints);
    expect(consumed).toEqual(everywhere(6));
    for (const region of REGIONS) expect(await clients[region].pttl("sum:ada")).toBeGreaterThan(0);
    records.limiter.differs("each side of a partition allows the whole limit");
  });

  it("expires each key and blocks no user for good, through a partition and kill -9", async () => {
    // The second limiter overwrites the counter when it blocks a user, while other regions increment it.
    const kinds = [{ keyPrefix: "brief:window" }, { keyPrefix: "brief:block", blockDuration: 2 }];
    const visitors = REGIONS.flatMap((region) =>
      kinds.flatMap((kind) => {
        const limiter = limiterAt(region, { ...kind, points: 3, duration: 1 });
        return USERS.map((user) => ({ region, limiter, user, key: `${kind.keyPrefix}:${user}` }));
      }),
    );

    /** All users exceed their limits in all regions, until each has been refused and then admitted again somewhere. */
    async function underLoad(event: () => Promise<void>): Promise<void> {
      const [refused, readmitted] = [new Set<string>(), new Set<string>()];
      const serving = new Set<Region>();
      let isRunning = true;
      const visits = visitors.map(async ({ region, limiter, user, key }) => {
        for (; isRunning; await sleep(150)) {
          const hasPassed = await passes(limiter, user).catch(region === "eu" ? ignoreKill : ignoreCatchingUp);
          if (hasPassed === false) refused.add(key);
          if (hasPassed && refused.has(key)) readmitted.add(key);
          if (hasPassed !== null) serving.add(region);
        }
      });
      const haveAll = (keys: Set<string>) => async (): Promise<boolean> => visitors.every(({ key }) => keys.has(key));
      try {
        await until("each user is refused", haveAll(refused), ANSWER_MS);
        await event();
        serving.clear();
        await until("each region serves", async () => serving.size === REGIONS.length, ANSWER_MS);
        readmitted.clear();
        await until("each user is admitted again", haveAll(readmitted), ANSWER_MS);
      } finally {
        isRunning = false;
        await Promise.all(visits);
      }
    }

    // The library repairs a counter that has no TTL, so only a check without load can find such a counter.
    async function expectExpiry(): Promise<void> {
      await cluster.converged();
      for (const { region, key } of visitors)
        expect(await clients[region].pttl(key), `${key} in ${region}`).not.toBe(-1);
      for (const region of REGIONS)
        await until(
          `${region} has no key`,
          async () => (await clients[region].keys("brief:*")).length === 0,
          ANSWER_MS,
        );
    }

    await underLoad(async () => {
      await cluster.network({ cut: WITHOUT_EU });
      await cluster.kill("eu");
      await startNode("eu");
      await cluster.network({ cut: WITHOUT_EU });
    });
    await underLoad(() => cluster.network({}));
    await expectExpiry();

    // No ended window counts again: one request in each region is within the limit.
    const admitted = await Promise.all(visitors.map(({ limiter, user }) => passes(limiter, user)));
    expect(admitted).not.toContain(false);
    await expectExpiry();
    records.limiter.works("keys expire and users are admitted again through a partition and `kill -9`");
  });
});
