import { describe, expect, test } from "vitest";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { type Network, parseNetwork } from "../../../src/runtime/config/networks.ts";
import type { ClientCertificate } from "../../../src/runtime/env/env.ts";
import { connectionFrom, type Json, makeNode, type Node } from "./harness.ts";
import { body } from "./life.ts";
import { makeTestEnv } from "./test-env.ts";

// Clients that show a certificate in the place of a token.

const DISK = "disk.0123456789abcdef0123456789abcdef";
const diskTokenHash = () => makeTestEnv().env.sha256(utf8(DISK));
const PROXY = "10.1.2.3";
const TILL: ClientCertificate = { name: "till", untilMs: Number.POSITIVE_INFINITY, wrong: null };

function guarded(): Node {
  const client = { ...makeNode().config.client, proxies: [parseNetwork(PROXY) as Network] };
  return makeNode(0, { config: { clients: "tokens", client }, deps: { diskTokenHash } });
}

const give = async (node: Node, asked: Json): Promise<Json> => {
  const headers = { authorization: `Bearer ${DISK}` };
  const answer = await node.call("POST", "/v1/tokens", body({ certificate: "till", ...asked }, headers));
  expect(answer.status).toBe(201);
  return answer.json();
};

type Headers = Record<string, string>;
async function put(
  node: Node,
  by: ClientCertificate | null,
  headers: Headers = {},
  from = "10.0.0.9",
): Promise<string> {
  const request = new Request("http://localhost/v1/kv/shop/a", { method: "PUT", headers, body: "1" });
  const answer = await node.app.fetch(request, undefined, connectionFrom(from, by));
  return `${answer.status} ${answer.status === 204 ? "" : ((await answer.json()) as Json).detail}`;
}

describe("a certificate", () => {
  test("is nobody until a role is given to its name, then the author of what it writes, and nobody when that is revoked", async () => {
    const node = guarded();
    expect(await put(node, TILL)).toMatch(/^401 certificate "till" has no role/);
    const { token, secret } = await give(node, { roles: ["writer"] });
    expect(secret).toBeUndefined();
    expect([await put(node, TILL), await put(node, { ...TILL, name: "Till" })]).toEqual([
      "204 ",
      expect.stringMatching(/^401/),
    ]);
    const as = { headers: { authorization: `Bearer ${DISK}` } };
    expect(await (await node.call("GET", "/v1/explain/shop/a", as)).text()).toContain('"author":"till"');
    expect((await node.call("DELETE", `/v1/tokens/${token}`, as)).status).toBe(204);
    expect(await put(node, TILL)).toMatch(/^401/);
  });

  test("has the roles that were given last", async () => {
    const node = guarded();
    const { token } = await give(node, { roles: ["writer"] });
    await give(node, { roles: ["reader"] });
    expect(await put(node, TILL)).toMatch(/^403 "till" lacks the right to write/);
    const headers = { authorization: `Bearer ${DISK}` };
    expect((await node.call("DELETE", `/v1/tokens/${token}`, { headers })).status).toBe(404);
    const [{ token: id }] = (await node.json("GET", "/v1/tokens", undefined, { headers })).tokens;
    expect((await node.call("POST", `/v1/tokens/${id}/renew`, body({}, headers))).status).toBe(201);
    expect((await node.json("GET", "/v1/tokens", undefined, { headers })).tokens).toHaveLength(1);
  });

  test("counts for nothing when it ended or is another's, from a foreign page, and when it is a proxy's; a token counts before it", async () => {
    const node = guarded();
    await give(node, { roles: ["writer"] });
    const refused = [
      await put(node, { ...TILL, wrong: "its certificate ended" }),
      await put(node, { ...TILL, untilMs: node.nowMs }),
      await put(node, TILL, { origin: "https://evil.example" }),
      await put(node, TILL, { "sec-fetch-site": "cross-site" }),
      await put(node, TILL, { "x-forwarded-for": "10.0.0.9" }, PROXY),
      await put(node, TILL, { authorization: `Bearer abcd.${"x".repeat(30)}` }),
    ];
    expect(refused.map((one) => one.slice(0, 3))).toEqual(["401", "401", "403", "403", "401", "401"]);
    expect(refused[0]).toContain("its certificate ended");
    expect(await put(node, TILL, {}, PROXY)).toBe("204 "); // that machine asks for itself
  });

  test("can't be had by words: no token, cookie or password says what stands for it", async () => {
    const node = guarded();
    await give(node, { roles: ["writer"] });
    expect(() => node.app.parts.access.login({ from: "", id: "1" }, "certificate till")).toThrow(/unknown here/);
    expect(await put(node, null, { cookie: "starling-token=certificate till", origin: "http://localhost" })).toMatch(
      /^401/,
    );
  });
});
