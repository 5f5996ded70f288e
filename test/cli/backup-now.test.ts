import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { backUp } from "../../src/cli/backup/backup-now.ts";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { Output } from "../../src/cli/output/output.ts";

test("`backup now` doesn't pass off a backup that has begun earlier as its own", async () => {
  const runOf = (id: string, state: string) => ({ id, state, progress: { done: 0, total: 1 } });
  let looks = 0;
  const server = createServer(({ method }, response) => {
    const earlier = runOf("earlier", ++looks > 2 ? "done" : "running");
    const begun = earlier.state === "running" ? earlier : runOf("own", "done");
    response.end(JSON.stringify(method === "POST" ? begun : { run: earlier }));
  });
  await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
  const notes = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => {
    notes.mockRestore();
    server.close();
  });
  const client = new NodeClient(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  expect(await backUp({ out: new Output({ json: false }), client })).toMatchObject({ id: "own" });
});
