// An Express application that keeps its sessions and a counter in Redis. Nothing in it is specific to Starling.
// Start `starling dev`, run `npm install` in this folder, and start one server for each region:
//
//   SESSION_SECRET=trial PORT=3001 REDIS_URL=redis://127.0.0.1:7004 node server.mjs
//   SESSION_SECRET=trial PORT=3002 REDIS_URL=redis://127.0.0.1:7014 node server.mjs
//
//   curl -c cookies -X POST 127.0.0.1:3001/sign-in/ada
//   curl -b cookies 127.0.0.1:3002/me
import { RedisStore } from "connect-redis";
import express from "express";
import session from "express-session";
import { createClient } from "redis";

const DAY_MS = 86_400_000;

const redis = createClient({ url: process.env.REDIS_URL });
redis.on("error", (error) => console.error(`Redis: ${error.message}`)); // the client reconnects by itself
await redis.connect();

const app = express();

// Concurrent increments in several regions add up. A request that fails may have counted, so don't repeat it.
app.post("/likes", async (_request, response) => response.json(await redis.incr("likes")));
app.get("/likes", async (_request, response) => response.json(Number(await redis.get("likes"))));

app.use(
  session({
    store: new RedisStore({ client: redis }),
    secret: process.env.SESSION_SECRET,
    // An unchanged session then only gets a new expiry time, which can't undo a sign-out in another region. Saving it again could.
    resave: false,
    saveUninitialized: false,
    rolling: true,
    cookie: { maxAge: DAY_MS },
  }),
);

// A real application checks a password here.
app.post("/sign-in/:name", (request, response, next) =>
  request.session.regenerate((error) => {
    if (error) return next(error);
    request.session.name = request.params.name;
    request.session.save((error) => (error ? next(error) : response.sendStatus(204)));
  }),
);
app.get("/me", ({ session: { name } }, response) => (name ? response.json(name) : response.sendStatus(401)));
app.post("/sign-out", (request, response, next) =>
  request.session.destroy((error) => (error ? next(error) : response.sendStatus(204))),
);

app.listen(Number(process.env.PORT), "127.0.0.1");
