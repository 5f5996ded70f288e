import { expect } from "vitest";
import { fromUtf8, toHex, utf8 } from "../../kernel/bytes.ts";
import type { Address, BufferedHandler, HttpHandler, HttpLimits } from "./env.ts";
import { type Claim, type EnvsUnderTest, poll, wait } from "./env-claims.test-kit.ts";

// Contract tests for the HTTP server of an Env. env.test-kit.ts runs them.

export const LIMITS: HttpLimits = { requestTimeoutMs: 10_000, headerBytes: 16_384, connections: 100 };

export function claimHttp(claim: Claim): void {
  claim("a request reaches the handler whole, its answer comes back whole", async (envs, after) => {
    const url = await serve(envs, after, async (request) => {
      const { method, headers } = request;
      const body = `${method} ${new URL(request.url).pathname} ${headers.get("x-a")} ${await request.text()}`;
      return new Response(body, { status: 201, headers: { "x-b": "answer" } });
    });
    const response = await envs.fetch(
      new Request(`${url}/k/%C3%A9`, { method: "PUT", body: "value", headers: { "x-a": "asked" } }),
    );
    expect([response.status, response.headers.get("x-b")]).toEqual([201, "answer"]);
    expect(await response.text()).toBe("PUT /k/%C3%A9 asked value");
  });

  claim("a body that is handed over beside its request is all of it, and stays as it was", async (envs, after) => {
    const kept: Uint8Array[] = [];
    const url = await serve(envs, after, async (request, body) => {
      kept.push(body ?? new Uint8Array(await request.arrayBuffer()));
      return new Response(null, { status: 204 });
    });
    const bodies = ["first", "", "second", "x".repeat(10_000), "third"];
    for (const body of bodies) await envs.fetch(new Request(`${url}/`, { method: "PUT", body }));
    expect(kept.map(fromUtf8)).toEqual(bodies);
  });

  claim("a request in one piece is for the handler of whole ones, unless that leaves it", async (envs, after) => {
    const calledHandlers: string[] = [];
    const handler: HttpHandler = async (request) => {
      calledHandlers.push("any");
      const { pathname, search } = new URL(request.url);
      return new Response(`${request.method} ${pathname}${search} ${await request.text()}`, { status: 201 });
    };
    const buffered: BufferedHandler = ({ method, target, headers, body }) => {
      if (headers.get("x-a") === null || !headers.has("x-a")) return null;
      calledHandlers.push("whole");
      return Promise.resolve({ status: 201, headers: { "x-b": "b" }, body: `${method} ${target} ${fromUtf8(body)}` });
    };
    const url = await serve(envs, after, handler, buffered);
    for (const [headers, by] of [
      [{ "X-A": "a" }, "b"],
      [{}, null],
    ] as const) {
      const response = await envs.fetch(
        new Request(`${url}/k/%C3%A9?x=%20`, { method: "PUT", body: "value", headers }),
      );
      expect([response.status, response.headers.get("x-b")]).toEqual([201, by]);
      expect(await response.text()).toBe("PUT /k/%C3%A9?x=%20 value");
    }
    expect(calledHandlers).toEqual(["whole", "any"]);
  });

  claim("an answer without a body has none", async (envs, after) => {
    const url = await serve(envs, after, () => new Response(null, { status: 204 }));
    const response = await envs.fetch(new Request(`${url}/`, { method: "DELETE" }));
    expect([response.status, await response.text()]).toEqual([204, ""]);
  });

  claim("a handler that fails is a 500, and the next request is served", async (envs, after) => {
    let calls = 0;
    const url = await serve(envs, after, () => {
      if (calls++ === 0) throw new Error("planted");
      return new Response("fine");
    });
    expect((await envs.fetch(new Request(`${url}/`))).status).toBe(500);
    expect(await (await envs.fetch(new Request(`${url}/`))).text()).toBe("fine");
  });

  claim("bodies stream both ways, as they come", async (envs, after) => {
    const url = await serve(envs, after, (request) => new Response(request.body));
    const source = new ReadableStream<Uint8Array>({
      async pull(controller) {
        await wait(envs.left, 5);
        controller.enqueue(utf8("piece "));
        if (++pieces === 3) controller.close();
      },
    });
    let pieces = 0;
    const response = await envs.fetch(new Request(`${url}/`, { method: "POST", body: source, duplex: "half" }));
    expect(await response.text()).toBe("piece piece piece ");
  });

  claim("a body of many pieces arrives whole", async (envs, after) => {
    const body = new Uint8Array(3_000_000).map((_, i) => i % 251);
    const sum = (bytes: Uint8Array): string => toHex(envs.left.sha256(bytes));
    const url = await serve(
      envs,
      after,
      async (request) => new Response(sum(new Uint8Array(await request.arrayBuffer()))),
    );
    const response = await envs.fetch(new Request(`${url}/`, { method: "PUT", body }));
    expect(await response.text()).toBe(sum(body));
  });

  claim("a client that reads slowly slows the answer's source down, and gets all of it", async (envs, after) => {
    const pieces = 1_000;
    let made = 0;
    const url = await serve(envs, after, () => {
      const body = new ReadableStream<Uint8Array>({
        pull(controller) {
          controller.enqueue(new Uint8Array(65_536));
          if (++made === pieces) controller.close();
        },
      });
      return new Response(body);
    });
    const response = await envs.fetch(new Request(`${url}/`));
    const reader = (response.body as ReadableStream<Uint8Array>).getReader();
    await wait(envs.left, 200);
    expect(made).toBeLessThan(pieces);
    let bytes = 0;
    for (let part = await reader.read(); !part.done; part = await reader.read()) bytes += part.value.length;
    expect(bytes).toBe(pieces * 65_536);
  });
}

export function claimHttpEnds(claim: Claim): void {
  claim("a client that goes away ends the answer at its source", async (envs, after) => {
    let cancelled = false;
    let sent = 0;
    const url = await serve(envs, after, () => {
      const body = new ReadableStream<Uint8Array>({
        async pull(controller) {
          await wait(envs.right, 2);
          controller.enqueue(utf8(`event ${sent++}`));
        },
        cancel() {
          cancelled = true;
        },
      });
      return new Response(body);
    });
    const response = await envs.fetch(new Request(`${url}/`));
    const reader = (response.body as ReadableStream<Uint8Array>).getReader();
    await reader.read();
    await reader.cancel();
    await poll(envs.left, () => cancelled);
  });
}

export function claimHttpClose(claim: Claim): void {
  claim("after close nobody answers, and the port is free", async (envs, after) => {
    const handler: HttpHandler = () => new Response("here");
    const listener = await envs.right.network.serveHttp({ host: envs.rightHost, port: 0 }, handler, LIMITS);
    const url = urlOf(envs.rightHost, listener.local);
    expect(await (await envs.fetch(new Request(url))).text()).toBe("here");
    await listener.close();
    await listener.close();
    await expect(envs.fetch(new Request(url))).rejects.toThrow();
    const again = await envs.right.network.serveHttp(listener.local, handler, LIMITS);
    after(() => again.close());
    expect(await (await envs.fetch(new Request(url))).text()).toBe("here");
  });

  claim("close waits for an answer in progress", async (envs) => {
    let hasArrived = false;
    const handler: HttpHandler = async () => {
      hasArrived = true;
      await wait(envs.right, 30);
      return new Response("finished");
    };
    const listener = await envs.right.network.serveHttp({ host: envs.rightHost, port: 0 }, handler, LIMITS);
    const response = envs.fetch(new Request(urlOf(envs.rightHost, listener.local)));
    while (!hasArrived) await wait(envs.right, 1);
    await listener.close();
    expect(await (await response).text()).toBe("finished");
  });

  claim("close breaks off an answer without an end", async (envs) => {
    const body = new ReadableStream<Uint8Array>({ start: (controller) => controller.enqueue(utf8("for ever")) });
    const handler: HttpHandler = () => new Response(body);
    const listener = await envs.right.network.serveHttp({ host: envs.rightHost, port: 0 }, handler, LIMITS);
    const response = await envs.fetch(new Request(urlOf(envs.rightHost, listener.local)));
    const text = response.text();
    await Promise.all([listener.close(), expect(text).rejects.toThrow()]);
  });
}

async function serve(
  { right, rightHost }: EnvsUnderTest,
  after: (cleanup: () => unknown) => void,
  handler: HttpHandler,
  buffered?: BufferedHandler,
): Promise<string> {
  const listener = await right.network.serveHttp({ host: rightHost, port: 0 }, handler, LIMITS, buffered);
  after(() => listener.close());
  return urlOf(rightHost, listener.local);
}

const urlOf = (host: string, { port }: Address): string => `http://${host}:${port}`;
