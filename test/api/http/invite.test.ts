import { describe, expect, test } from "vitest";
import type { ClusterSecurity } from "../../../src/api/http/deps.ts";
import { Invitations } from "../../../src/cluster/bootstrap/invitations.ts";
import type { BootstrapRequest, BootstrapResponse } from "../../../src/cluster/bootstrap/messages.ts";
import { SharedSecret } from "../../../src/cluster/bootstrap/shared-secret.ts";
import { toHex } from "../../../src/kernel/bytes.ts";
import { makeAead } from "../../../src/runtime/env/real/aead.ts";
import { withPersons } from "../../security/oidc/persons.ts";
import { connectionFrom, makeNode, type Node, slugOf } from "./harness.ts";
import { AP, join } from "./life.ts";
import { makeTestEnv } from "./test-env.ts";

const SECRET = "0123456789abcdef0123456789abcdef";
const FINGERPRINT = "f".repeat(43);
const security: ClusterSecurity = {
  authorities: "",
  fingerprint: FINGERPRINT,
  mayIssue: true,
  admit: async () => ({ certificate: "", authority: "", gossipKeys: [] }),
  introduce: async () => undefined,
  found: async () => undefined,
  makeGossipKey: () => "",
  makeAuthority: async () => null,
};

const { env } = makeTestEnv(9);
const crypto = { ...env, aead: makeAead(() => env.secretBytes(12)) };

function member(): Node {
  const test = { clock: { wallMs: () => node.nowMs, monotonicMs: () => node.nowMs } };
  const invitations = new Invitations({ ...crypto, ...test }, () => SECRET);
  const node: Node = makeNode(0, {
    config: { tls: { cert: "", key: "", ca: "" } },
    deps: { invitations, security },
  });
  return node;
}

async function ask(
  node: Node,
  who: string,
  wants: BootstrapRequest["wants"],
  text = SECRET,
): Promise<BootstrapResponse | number | null> {
  const question = { node: who, nonce: toHex(env.secretBytes(16)), atMs: node.nowMs, wants };
  const secret = new SharedSecret(text, crypto);
  const headers = { "content-type": "application/json" };
  const response = await node.call("POST", "/cluster/invite", { headers, body: new Uint8Array(secret.sign(question)) });
  if (response.status !== 200) return response.status;
  return secret.open(question, new Uint8Array(await response.arrayBuffer()));
}

test("once the cluster has an issuer, the public secret of open nodes gets no join token", async () => {
  const clock = { wallMs: () => node.nowMs, monotonicMs: () => node.nowMs };
  const invitations = new Invitations({ ...crypto, clock }, () => SECRET);
  const node: Node = makeNode(0, { config: { clients: "auto" }, deps: { invitations } });
  expect(await ask(node, "ap-1", "token")).toMatchObject({ state: "token" });
  await withPersons(node);
  expect(await ask(node, "ap-1", "token")).toMatchObject({ state: "unable", why: expect.stringContaining("--join") });
  // The asking node must still learn that a cluster exists, or it would bootstrap another one.
  expect(await ask(node, "ap-1", "news")).toMatchObject({ state: "member" });
});

describe("a member that is asked by the cluster's secret", () => {
  test("tells of its cluster, and whether the asking node is known there", async () => {
    const node = member();
    const cluster = { id: "c-1", name: "test" };
    const told = { node: "eu-1", state: "member", cluster };
    expect(await ask(node, "ap-1", "news")).toEqual({ ...told, isKnown: false, waitMs: 0 });
    expect(await ask(node, "us-1", "news")).toEqual({ ...told, isKnown: true, waitMs: 60_000 });
  });

  test("gives a token for one node and one minute; the audit log, the metrics and the configuration say so", async () => {
    const node = member();
    const invited = await ask(node, "ap-1", "token");
    if (invited === null || typeof invited === "number" || invited.state !== "token") return expect.fail("no token");
    expect(invited.token.split(".")[2]).toBe(FINGERPRINT);
    const by = "ap-1, by the cluster's secret";
    const [token] = [...(node.plane.state?.joinTokens.values() ?? [])];
    expect(token).toMatchObject({ uses: 1, by, expiresAtMs: node.nowMs + 60_000 });
    expect(await node.json("GET", "/v1/audit?what=invited")).toMatchObject({ what: "invited", by, member: "ap-1" });
    expect(node.plane.feed.after(0).at(-1)).toMatchObject({ kind: "token-create", by }); // as /cluster/events tells it
    expect(await (await node.call("GET", "/metrics")).text()).toContain("starling_invitations_total 1");
    const asked = { token: invited.token, node: AP };
    expect((await join(node, asked)).status).toBe(201);
    expect(await slugOf(await join(node, { ...asked, node: { ...AP, id: "ap-2" } }))).toBe("token-used");
  });

  test("closes the connection without an answer if the secret is another one, or if it has none itself", async () => {
    const node = member();
    const question = new SharedSecret(`${SECRET}0`, crypto).sign({
      node: "x",
      nonce: "0".repeat(32),
      atMs: node.nowMs,
      wants: "news",
    });
    for (const [door, at] of [
      [node, 1],
      [makeNode(), 2],
    ] as const) {
      let isOpen = true;
      const connection = connectionFrom(`10.0.0.${at}`);
      connection.onClose(() => {
        isOpen = false;
      });
      const headers = { "content-type": "application/json", host: "localhost" };
      const request = new Request("http://localhost/cluster/invite", {
        method: "POST",
        headers,
        body: new Uint8Array(question),
      });
      const response = await door.app.fetch(request, undefined, connection);
      expect([isOpen, await slugOf(response)]).toEqual([false, "not-found"]);
    }
    expect(await ask(node, "ap-1", "news", `${SECRET}0`)).toBe(404);
    expect(node.plane.state?.joinTokens.size).toBe(0);
  });

  test("says why it lets nobody in now", async () => {
    const node = member();
    node.plane.lead(null);
    expect(await ask(node, "ap-1", "token")).toMatchObject({ state: "unable", why: expect.stringMatching(/leader/) });
  });
});
