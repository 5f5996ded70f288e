// node ask.mjs LIBRARY PORT: uses a library as an application would, and prints its version and results as JSON.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { fastifyRateLimit, nestThrottler, rateLimiterFlexible, rateLimitRedis, redlock } from "./limiters.mjs";

const [library, port] = process.argv.slice(2);
const url = `redis://127.0.0.1:${port}`;

async function connectRedis() {
  const { RedisStore } = await import("connect-redis");
  const { default: express } = await import("express");
  const { default: session } = await import("express-session");
  const client = await (await import("redis")).createClient({ url }).connect();
  const store = new RedisStore({ client });
  const server = express()
    .use(session({ store, secret: "trial", resave: false, saveUninitialized: false }))
    .get("/sign-in", (request, response) =>
      response.json(Object.assign(request.session, { name: "Zoë", cart: ["tea"] })),
    )
    .get("/add", (request, response) => response.json(request.session.cart.push("cake")))
    .get("/show", (request, response) => response.json(request.session))
    .get("/rotate", (request, response) => {
      const { name } = request.session;
      request.session.regenerate(() => response.json(Object.assign(request.session, { name })));
    })
    .get("/sign-out", (request, response) => request.session.destroy(() => response.json({})))
    .listen(0, "127.0.0.1");
  await once(server, "listening");
  const visit = async (path, cookie = "") => {
    const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`, { headers: { cookie } });
    return { ...(await response.json()), cookie: response.headers.get("set-cookie")?.split(";")[0] };
  };
  const nameOf = async (cookie) => (await visit("/show", cookie)).name ?? null;

  const got = {};
  const { cookie } = await visit("/sign-in");
  got.signIn = await nameOf(cookie);
  await visit("/add", cookie);
  got.change = (await visit("/show", cookie)).cart;
  const key = `sess:${(await store.ids())[0]}`;
  await client.expire(key, 600);
  await visit("/show", cookie);
  got.renew = (await client.ttl(key)) > 600;
  const rotated = (await visit("/rotate", cookie)).cookie;
  got.rotate = [await nameOf(cookie), await nameOf(rotated)];
  await visit("/sign-out", rotated);
  got.signOut = await nameOf(rotated);
  await visit("/sign-in");
  await visit("/sign-in");
  got.list = [(await store.all()).map(({ name }) => name)];
  await store.clear();
  got.list.push(await store.length());
  server.close();
  await client.close();
  return got;
}

async function keyvRedis() {
  const { Keyv } = await import("keyv");
  const { default: KeyvRedis } = await import("@keyv/redis");
  const cache = new Keyv(new KeyvRedis(url));
  cache.on("error", (error) => {
    throw error;
  });
  const got = {};
  await cache.set("user", { name: "Zoë", cart: ["tea"] });
  await cache.set("page", Buffer.alloc(100_000, 0xff));
  got.values = [await cache.get("user"), (await cache.get("page")).equals(Buffer.alloc(100_000, 0xff))];
  await cache.setMany([
    { key: "a", value: 1, ttl: 600_000 },
    { key: "b", value: "two", ttl: 600_000 },
  ]);
  got.many = await cache.getMany(["a", "absent", "b"]);
  got.delete = [await cache.delete("a"), await cache.delete("a"), await cache.has("a")];
  // Keyv compares the time by itself too, so ask the server.
  const client = await cache.store.getClient();
  await cache.set("brief", 1, 200);
  while (await client.exists("brief")) await sleep(50);
  got.expiry = [await cache.get("brief"), await cache.get("b")];
  got.iterate = (await Array.fromAsync(cache.iterator(), ([key]) => key)).sort();
  await cache.clear();
  got.clear = [await cache.get("user"), await cache.get("b")];
  await cache.disconnect();
  return got;
}

async function socketIo() {
  const { startChat } = await import("./chat.mjs");
  const [ada, bob] = await Promise.all([startChat(url, "ada"), startChat(url, "bob")]);
  const users = async () => (await ada.server.fetchSockets()).map(({ data }) => data.user).sort();
  const got = { fetchSockets: await users() };
  ada.server.to("ada").emit("news", "for ada");
  ada.server.to("bob").emit("news", "for bob");
  ada.server.emit("news", Buffer.from([0xff, 0]));
  while (bob.received.length < 2) await sleep(10);
  got.broadcast = [bob.received[0], [...bob.received[1]]];
  got.acknowledge = (await ada.server.timeout(20_000).emitWithAck("who")).sort();
  await Promise.all([ada.close(), bob.close()]);
  return got;
}

const LIBRARIES = {
  "@fastify/rate-limit": fastifyRateLimit,
  "@keyv/redis": keyvRedis,
  "@nest-lab/throttler-storage-redis": nestThrottler,
  "@socket.io/redis-adapter": socketIo,
  "connect-redis": connectRedis,
  "rate-limit-redis": rateLimitRedis,
  "rate-limiter-flexible": rateLimiterFlexible,
  redlock,
};

const { version } = JSON.parse(readFileSync(new URL(`node_modules/${library}/package.json`, import.meta.url), "utf8"));
const got = await LIBRARIES[library](url);
console.log(JSON.stringify({ version, got }));
// Socket.IO's adapter keeps a timer until the acknowledgements' time-out.
process.exit(0);
