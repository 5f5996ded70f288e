import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { EXIT } from "../../src/cli/framework/exit.ts";
import { runProgram } from "../../src/cli/run.ts";

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};

/** Runs a command against a server that answers like this. */
async function runAgainst(answer: RequestListener, line: string): Promise<{ code: number; notes: string }> {
  const server = createServer(answer);
  await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
  const notes = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  vi.spyOn(process.stdout, "write").mockReturnValue(true);
  onTestFinished(() => {
    vi.restoreAllMocks();
    server.close();
  });
  const node = ["--node", `http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const parts = { version: "", main: "", runNode: notHere, waitFor: notHere, recover: notHere, openRestoring: notHere };
  const code = await runProgram([process.execPath, "starling", ...line.split(" "), ...node], parts);
  return { code, notes: notes.mock.calls.join() };
}

test.each([
  ["token revoke abcd", "DELETE /v1/tokens/abcd"],
  ["bucket drop old --confirm old", "POST /v1/buckets/old/drop"],
])("`%s` does its job although the cluster's status is not to be had", async (line, change) => {
  const calls: string[] = [];
  const { code, notes } = await runAgainst(({ method, url }, response) => {
    calls.push(`${method} ${url}`);
    response.statusCode = calls.at(-1) === change ? 200 : url === "/cluster/status" ? 500 : 404;
    response.end(JSON.stringify({ state: "done", kept: [] }));
  }, line);
  expect(code).toBe(0);
  expect(calls).toContain(change);
  expect(notes).toContain("could not check for unreachable nodes");
});

test("`token revoke` doesn't claim that all nodes refuse a client's token already", async () => {
  await runAgainst(({ url }, response) => {
    response.statusCode = url === "/cluster/tokens/abcd" ? 404 : 200;
    response.end(JSON.stringify({ nodes: [] }));
  }, "token revoke abcd");
  expect(vi.mocked(process.stdout.write).mock.calls.join()).toMatch(/abcd is revoked.*can take a few seconds/);
});

test("`health` tells why a node gives no report", async () => {
  const problem = { type: "not-serving", title: "Unavailable", detail: "this node has not heard of any token" };
  const ran = await runAgainst((_, response) => void response.writeHead(503).end(JSON.stringify(problem)), "health");
  expect(ran).toEqual({ code: EXIT.unavailable, notes: expect.stringContaining(problem.detail) });
});

test.each([
  [["ap", "us"], 0, /^$/],
  [["ap"], EXIT.failed, /nothing was compared with us:/],
  [[], EXIT.failed, /nothing was compared with ap, us:/],
])("`sync` that has reached %j names the other peers", async (reached: string[], code, notes) => {
  const ran = await runAgainst(({ method }, response) => {
    const peers = ["ap", "us"].map((node) => {
      const lastSync = method === "POST" && reached.includes(node) ? "now" : "earlier";
      return { node, link: "up", lastSync, differences: 0, sentBytes: 0, receivedBytes: 0 };
    });
    response.end(JSON.stringify({ peers, records: 0, digest: "" }));
  }, "sync");
  expect(ran).toEqual({ code, notes: expect.stringMatching(notes) });
});
