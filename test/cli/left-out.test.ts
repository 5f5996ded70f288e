import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { runProgram } from "../../src/cli/run.ts";

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};

test("commands over all buckets say which homes and shards their result lacks", async () => {
  const server = createServer((_, response) => {
    response.setHeader("starling-node", "us1").setHeader("starling-left-out", "eu");
    response.end(
      `${JSON.stringify({ buckets: [], settled: [], left: [], elsewhere: ["eu"], missing: ["us.3"], leftOut: ["eu"] })}\n`,
    );
  });
  await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
  const folder = mkdtempSync(join(tmpdir(), "starling-cli-"));
  const notes = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  vi.spyOn(process.stdout, "write").mockReturnValue(true);
  onTestFinished(() => {
    vi.restoreAllMocks();
    server.close();
    rmSync(folder, { recursive: true });
  });
  const node = ["--node", `http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const parts = { version: "", main: "", runNode: notHere, waitFor: notHere, recover: notHere, openRestoring: notHere };
  for (const args of [
    ["kv", "buckets"],
    ["export", "--out", join(folder, "all.ndjson")],
  ])
    expect(await runProgram([process.execPath, "starling", ...args, ...node], parts)).toBe(6);
  const resolveAll = ["conflicts", "resolve", "--all", "--take", "shown"];
  expect(await runProgram([process.execPath, "starling", ...resolveAll, ...node], parts)).toBe(6);
  const said = notes.mock.calls.map(([text]) => text).join("");
  expect(said).toMatch(/conflicts of shard us\.3 are left out.*conflicts of home eu are left out/s);
  expect(said).toMatch(
    /counts are missing shard us\.3.*list is missing the buckets of home eu.*export is missing the buckets of home eu/s,
  );
});
