import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";

// Arguments that may mean something else than their writer thinks.

test.each([
  [["kv", "remove-field", "b", "k", "release.by"], /"release.by" is the name of one field/],
  [["kv", "set-field", "b", "k", "care.food", "1"], /"care.food" is the name of one field/],
  [["kv", "set-field", "b", "k", "weight", "1.5"], /^$/],
  [["kv", "remove", "b", "k", "ada", "issuer:bob"], /the set has no "issuer:bob"\n/],
  [["kv", "remove", "b", "k", "bob"], /^$/],
])("%j notes %s", async (words, note) => {
  const server = createServer(({ method }, response) =>
    response.end(method === "GET" ? '["ada","bob"]' : '{"columns":[],"rows":[]}'),
  );
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const node = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { stderr } = await promisify(execFile)(process.execPath, ["bin/starling.mjs", ...words, "--node", node]);
  expect(stderr).toMatch(note);
});
