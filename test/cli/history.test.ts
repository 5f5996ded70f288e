import { expect, onTestFinished, test, vi } from "vitest";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { runProgram } from "../../src/cli/run.ts";
import type { Json } from "../api/http/harness.ts";
import { inCluster } from "../cluster/control-plane/clusters.ts";
import { clientAt } from "../cluster/placement/records-kit.ts";

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};
const PARTS = { version: "", main: "", runNode: notHere, waitFor: notHere, recover: notHere, openRestoring: notHere };

async function printedFor(answer: Json): Promise<string> {
  let printed = "";
  vi.spyOn(NodeClient.prototype, "json").mockResolvedValue(answer);
  for (const stream of [process.stdout, process.stderr])
    vi.spyOn(stream, "write").mockImplementation((text) => {
      printed += text;
      return true;
    });
  onTestFinished(() => void vi.restoreAllMocks());
  await runProgram([process.execPath, "starling", "history", "b", "k"], PARTS);
  return printed;
}

test.each([
  ["share", { op: "bound", value: 100, min: 0 }],
  ["subtotal", { op: "increment", by: 100 }],
])("history doesn't pass a node's %s off as the counter's value", async (name, first) => {
  let history: Json;
  await inCluster(1, async (c) => {
    await c.startAll();
    await c.kernel.sleep(5_000);
    await clientAt(c, "eu")("POST /v1/ops/b/k?w=all", { ops: [first] });
    const us = clientAt(c, "us");
    await us("POST /v1/ops/b/k", { ops: [{ op: "decrement", by: 3 }] });
    expect((await us("GET /v1/kv/b/k")).json).toBe(97);
    history = (await us("GET /v1/history/b/k")).json;
  });
  const [{ value, partial }] = history.writes[0].values;
  expect([value === 97, partial]).toEqual([false, true]);
  expect(await printedFor(history)).toContain(`\t${name} ${value}\t`);
});
