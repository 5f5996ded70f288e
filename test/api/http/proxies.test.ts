import { expect, test } from "vitest";
import { type Network, parseNetwork } from "../../../src/runtime/config/networks.ts";
import { connectionFrom, makeNode, type Node } from "./harness.ts";
import { body } from "./life.ts";

// What a proxy that ends TLS says of the client, and what the same words are worth from anybody else.

const PROXY = "10.1.2.3";
const PAGE = "https://db.example.com";
/** A node that needs no token accepts only its own names and addresses as `Host`. */
const HOST = { host: "127.0.0.1:7001" };
const SAID = { ...HOST, "x-forwarded-host": "db.example.com", "x-forwarded-proto": "https" };

function nodeBehind(host: string): Node {
  const { client } = makeNode().config;
  const bind = { host, port: 7001 };
  const proxies = [parseNetwork(PROXY) as Network];
  return makeNode(0, { config: { client: { ...client, bind, advertise: bind, proxies } } });
}

type Headers = Record<string, string>;
const ask = (node: Node, from: string, method: string, path: string, headers: Headers): Promise<Response> =>
  node.app.fetch(new Request(`http://starling${path}`, { method, headers }), undefined, connectionFrom(from));

test("a page that came by way of a named proxy is the node's own, and nobody else's word makes it so", async () => {
  const node = nodeBehind("10.0.0.1");
  const { secret } = await node.json("POST", "/v1/tokens", { roles: ["reader"], label: "ada" });
  const who = async (from: string, headers: Headers): Promise<string> => {
    const cookie = `starling-token=${secret}`;
    const answer = await ask(node, from, "GET", "/v1/login", { ...HOST, cookie, origin: PAGE, ...headers });
    return ((await answer.json()) as { name: string }).name;
  };
  expect([
    await who(PROXY, SAID),
    await who(PROXY, { forwarded: "for=192.0.2.7;host=db.example.com;proto=https" }),
    await who(PROXY, { "x-forwarded-host": "evil.example, db.example.com" }), // the nearest proxy's word is the last
    await who(PROXY, { "x-forwarded-host": "db.example.com, evil.example" }),
    await who(PROXY, {}),
    await who("10.1.2.4", SAID),
  ]).toEqual(["ada", "ada", "ada", "anonymous", "anonymous", "anonymous"]);
});

test("cookies and links go by HTTPS where the proxy was asked so", async () => {
  const node = nodeBehind("10.0.0.1");
  const { secret } = await node.json("POST", "/v1/tokens", { roles: ["reader"] });
  const cookie = async (from: string): Promise<string | null> => {
    const init = { method: "POST", ...body({ token: secret }, SAID) };
    const answer = await node.app.fetch(new Request("http://starling/v1/login", init), undefined, connectionFrom(from));
    return answer.headers.get("set-cookie");
  };
  expect(await cookie(PROXY)).toMatch(/; Secure$/);
  expect(await cookie("10.1.2.4")).toMatch(/; SameSite=Strict$/);
  node.plane.lead("us-1");
  const link = async (from: string): Promise<string | null> => {
    const headers = { ...SAID, "starling-forward": "no" };
    return (await ask(node, from, "DELETE", "/v1/policies/b", headers)).headers.get("location");
  };
  expect([await link(PROXY), await link("10.1.2.4")]).toEqual([
    "https://127.0.0.1:7011/v1/policies/b",
    "http://127.0.0.1:7011/v1/policies/b",
  ]);
});

test("a node on loopback answers to its own names only, whatever stands beside `Host`", async () => {
  const node = nodeBehind("127.0.0.1");
  const rebound = { host: "evil.example", "x-forwarded-host": "localhost" };
  expect((await ask(node, PROXY, "GET", "/v1/kv", rebound)).status).toBe(403);
});
