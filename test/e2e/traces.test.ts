import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { json, until } from "./cluster.ts";
import { LifeCluster } from "./life.ts";

// A collector of OpenTelemetry gets the parts of one write from two nodes.

interface Span {
  readonly node: string;
  readonly name: string;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId: string;
}

const cluster = new LifeCluster();
const spans: Span[] = [];
let said = "";
let collector: Server;

beforeAll(async () => {
  collector = createServer(async (request, response) => {
    let text = "";
    for await (const piece of request) text += piece;
    said += `${request.url} ${request.headers["api-key"]} ${text}`;
    for (const { resource, scopeSpans } of JSON.parse(text).resourceSpans) {
      const node = resource.attributes.find(({ key }: { key: string }) => key === "service.instance.id").value
        .stringValue;
      for (const span of scopeSpans[0].spans) spans.push({ ...span, node });
    }
    response.setHeader("content-type", "application/json").end("{}");
  });
  await new Promise<void>((listening) => collector.listen(0, "127.0.0.1", listening));
});
afterAll(async () => {
  await cluster.stopAll();
  collector.close();
  vi.unstubAllEnvs();
});

test("a write at w=quorum shows its route, commit, wait and push, and that the other node applied it; never the key", async () => {
  const eu = await cluster.found("eu");
  await cluster.join("us", eu);
  const { port } = collector.address() as AddressInfo;
  vi.stubEnv("OTEL_EXPORTER_OTLP_HEADERS", "api-key=a%20b");
  const tracing = ["--tracing.endpoint", `http://127.0.0.1:${port}`];
  for (const [id, ratio] of [
    ["us", "0"],
    ["eu", "1"],
  ] as const) {
    await cluster.kill(id, "SIGTERM");
    await cluster.start(id, [...tracing, "--tracing.ratio", ratio]);
  }
  await until("eu is ready", () => cluster.isReady(eu), 30_000);
  const write = (): Promise<Response> => fetch(`${eu.url}/v1/kv/secret-bucket/secret-key?w=all`, json("PUT", "v"));
  await until("both have it", async () => (await write()).status === 204, 30_000);

  const traceOf = (): Span[] => {
    const applied = spans.find(({ name }) => name === "apply");
    return spans.filter(({ traceId }) => traceId === applied?.traceId);
  };
  await until("all parts are there", async () => traceOf().length >= 5, 20_000);
  const parentOf = ({ parentSpanId }: Span): string =>
    traceOf().find(({ spanId }) => spanId === parentSpanId)?.name ?? "";
  expect(
    traceOf()
      .map((span) => `${span.node}: ${parentOf(span)} → ${span.name}`)
      .sort(),
  ).toEqual([
    "eu:  → PUT /v1/kv/{bucket}/{key}",
    "eu: PUT /v1/kv/{bucket}/{key} → commit",
    "eu: PUT /v1/kv/{bucket}/{key} → wait for w=all",
    "eu: commit → push to us",
    "us: push to us → apply",
  ]);
  expect(said).toMatch(/^\/v1\/traces a b /);
  expect(said).not.toContain("secret");
});
