import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { writeText } from "../../../src/runtime/env/real/http-fast-path.ts";

async function connected(): Promise<{ readonly client: Socket; readonly served: Socket }> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1");
  const [served] = (await once(server, "connection")) as [Socket];
  server.close();
  return { client, served };
}

test("a client that reads late gets all texts in order, also the one that fitted only in part", async () => {
  const { client, served } = await connected();
  const sent: string[] = [];
  for (let refused = 0; refused < 3;) {
    const next = `${sent.length} ${"é€".repeat(1_111)}\n`;
    sent.push(next);
    if (!writeText(served, next, "utf8")) refused += 1;
  }
  const whole = sent.join("");
  expect(served.bytesWritten, "most bytes went the direct way").toBeLessThan(whole.length / 2);
  served.end();
  expect((await text(client)) === whole).toBe(true);
});

test("a write to a client that is gone ends as an error of the socket, and doesn't throw", async () => {
  const { client, served } = await connected();
  const failed = once(served, "error");
  client.resetAndDestroy();
  for (let i = 0; i < 3; i++) writeText(served, "too late", "latin1");
  expect((await failed)[0]).toMatchObject({ code: expect.stringMatching(/EPIPE|ECONNRESET/) });
});
