import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { runProgram } from "../../src/cli/run.ts";

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};

test.each([
  ["token revoke abcd", "DELETE /v1/tokens/abcd"],
  ["bucket drop old --confirm old", "POST /v1/buckets/old/drop"],
])("`%s` does its job although the cluster's status is not to be had", async (line, change) => {
  const calls: string[] = [];
  const server = createServer(({ method, url }, response) => {
    calls.push(`${method} ${url}`);
    response.statusCode = calls.at(-1) === change ? 200 : url === "/cluster/status" ? 500 : 404;
    response.end(JSON.stringify({ state: "done", kept: [] }));
  });
  await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
  const notes = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  vi.spyOn(process.stdout, "write").mockReturnValue(true);
  onTestFinished(() => {
    vi.restoreAllMocks();
    server.close();
  });
  const node = ["--node", `http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const parts = { version: "", main: "", runNode: notHere, waitFor: notHere, recover: notHere, openRestoring: notHere };
  expect(await runProgram([process.execPath, "starling", ...line.split(" "), ...node], parts)).toBe(0);
  expect(calls).toContain(change);
  expect(notes.mock.calls.join()).toContain("it is not known whether a node is cut off");
});
