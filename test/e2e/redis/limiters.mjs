// Rate limiters and locks, for ask.mjs. Each function takes the server's URL, and returns the library's results.
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

const LIMIT = 3;
const LONG_MS = 600_000;
const BRIEF_MS = 1_000;

async function connect(url) {
  const { Redis } = await import("ioredis");
  return new Redis(url);
}

/**
 * The checks that all HTTP limiters share.
 * @param visit takes a path and a user, and returns a status. `/long` and `/brief` have windows of these lengths.
 */
async function useLimiter(visit) {
  const got = { throttle: [] };
  for (const user of ["ada", "ada", "ada", "ada", "bob"]) got.throttle.push(await visit("/long", user));
  const crowd = await Promise.all(Array.from({ length: 20 }, () => visit("/long", "cy")));
  got.simultaneous = [200, 429].map((status) => crowd.filter((other) => other === status).length);
  const visitWhile = async (status, pauseMs) => {
    for (;;) {
      const last = await visit("/brief", "dee");
      if (last !== status) return last;
      await sleep(pauseMs);
    }
  };
  got.window = [await visitWhile(200, 0), await visitWhile(429, 100)];
  return got;
}

async function useServer(server) {
  if (!server.listening) await once(server, "listening");
  const origin = `http://127.0.0.1:${server.address().port}`;
  return useLimiter(async (path, user) => (await fetch(origin + path, { headers: { user } })).status);
}

export async function rateLimiterFlexible(url) {
  const { RateLimiterRedis } = await import("rate-limiter-flexible");
  const storeClient = await connect(url);
  const limiterOf = (keyPrefix, ms) =>
    new RateLimiterRedis({ storeClient, keyPrefix, points: LIMIT, duration: ms / 1_000 });
  const limiters = { "/long": limiterOf("long", LONG_MS), "/brief": limiterOf("brief", BRIEF_MS) };
  // The library rejects with an Error if the server fails, and with a result if the user has no points left.
  const visit = (path, user) =>
    limiters[path].consume(user).then(
      () => 200,
      (reason) => (reason instanceof Error ? Promise.reject(reason) : 429),
    );
  const got = await useLimiter(visit);
  const limiter = limiters["/long"];
  await limiter.penalty("eve", 3);
  await limiter.reward("eve", 1);
  got.points = (await limiter.get("eve")).consumedPoints;
  await limiter.block("eve", 3_600);
  got.block = [await visit("/long", "eve"), (await limiter.get("eve")).msBeforeNext > LONG_MS];
  await limiter.delete("eve");
  got.resetUser = await visit("/long", "eve");
  storeClient.disconnect();
  return got;
}

export async function rateLimitRedis(url) {
  const { default: express } = await import("express");
  const { rateLimit } = await import("express-rate-limit");
  const { RedisStore } = await import("rate-limit-redis");
  const client = await (await import("redis")).createClient({ url }).connect();
  const limiterOf = (prefix, windowMs) =>
    rateLimit({
      windowMs,
      limit: LIMIT,
      keyGenerator: (request) => request.headers.user,
      store: new RedisStore({ prefix, sendCommand: (...args) => client.sendCommand(args) }),
    });
  const long = limiterOf("rl-long:", LONG_MS);
  const page = (_, response) => response.end();
  const server = express()
    .get("/long", long, page)
    .get("/brief", limiterOf("rl-brief:", BRIEF_MS), page)
    .listen(0, "127.0.0.1");
  const got = await useServer(server);
  await long.resetKey("ada");
  const headers = { user: "ada" };
  got.resetUser = (await fetch(`http://127.0.0.1:${server.address().port}/long`, { headers })).status;
  server.close();
  await client.close();
  return got;
}

export async function fastifyRateLimit(url) {
  const app = (await import("fastify")).default();
  const redis = await connect(url);
  await app.register(import("@fastify/rate-limit"), { redis, keyGenerator: (request) => request.headers.user });
  app.get("/long", { config: { rateLimit: { max: LIMIT, timeWindow: LONG_MS } } }, async () => "");
  app.get("/brief", { config: { rateLimit: { max: LIMIT, timeWindow: BRIEF_MS } } }, async () => "");
  const got = await useLimiter(async (path, user) => (await app.inject({ path, headers: { user } })).statusCode);
  redis.disconnect();
  return got;
}

export async function nestThrottler(url) {
  const { Controller, Get, Module } = await import("@nestjs/common");
  const { APP_GUARD, NestFactory } = await import("@nestjs/core");
  const { Throttle, ThrottlerGuard, ThrottlerModule } = await import("@nestjs/throttler");
  const { ThrottlerStorageRedisService } = await import("@nest-lab/throttler-storage-redis");

  // Node has no syntax for decorators, so they are called as functions.
  class Pages {
    long() {}
    brief() {}
  }
  for (const [name, ttl] of Object.entries({ long: LONG_MS, brief: BRIEF_MS }))
    for (const decorate of [Get(name), Throttle({ default: { limit: LIMIT, ttl } })])
      decorate(Pages.prototype, name, Object.getOwnPropertyDescriptor(Pages.prototype, name));
  Controller()(Pages);
  class Application {}
  const throttler = ThrottlerModule.forRoot({
    throttlers: [{ limit: LIMIT, ttl: LONG_MS }],
    getTracker: (request) => request.headers.user,
    storage: new ThrottlerStorageRedisService(url),
  });
  const providers = [{ provide: APP_GUARD, useClass: ThrottlerGuard }];
  Module({ imports: [throttler], controllers: [Pages], providers })(Application);

  const app = await NestFactory.create(Application, { logger: false });
  const got = await useServer(await app.listen(0, "127.0.0.1"));
  await app.close();
  return got;
}

export async function redlock(url) {
  const { default: Redlock } = await import("redlock");
  const client = await connect(url);
  const locks = new Redlock([client], { retryCount: 0 }).on("clientError", (error) => {
    throw error;
  });
  const take = (resource, ms = LONG_MS) => locks.lock(resource, ms).catch(() => null);
  const taken = (await Promise.all(Array.from({ length: 20 }, () => take("job")))).filter(Boolean);
  const got = { exclude: taken.length };
  const lock = await taken[0].extend(2 * LONG_MS);
  got.extend = (await client.pttl("job")) > LONG_MS;
  await lock.unlock();
  got.unlock = (await take(["job", "other job"])) !== null;
  client.disconnect();
  return got;
}
