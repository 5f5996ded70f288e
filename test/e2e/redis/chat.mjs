import { once } from "node:events";
import { createServer } from "node:http";
import { createAdapter } from "@socket.io/redis-adapter";
import { Redis } from "ioredis";
import { Server } from "socket.io";
import { io } from "socket.io-client";

/** Starts a Socket.IO server with the Redis adapter, and connects one user, who joins a room with the user's name. */
export async function startChat(url, user) {
  const publisher = new Redis(url);
  const subscriber = publisher.duplicate();
  const http = createServer().listen(0, "127.0.0.1");
  const server = new Server(http, { adapter: createAdapter(publisher, subscriber) });
  server.on("connection", (socket) => {
    socket.data.user = user;
    socket.join(user);
  });
  // The reply to PING follows the replies to the adapter's subscriptions.
  await Promise.all([once(http, "listening"), subscriber.ping()]);

  const received = [];
  const client = io(`http://127.0.0.1:${http.address().port}`, { transports: ["websocket"] })
    .on("news", (message) => received.push(message))
    .on("who", (respond) => respond(user));
  await once(client, "connect");
  const close = async () => {
    client.close();
    await server.close();
    await Promise.all([publisher.quit(), subscriber.quit()]);
  };
  return { server, received, close };
}
