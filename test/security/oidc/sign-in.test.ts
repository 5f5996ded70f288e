import { createHmac, generateKeyPairSync, sign } from "node:crypto";
import { SignJWT } from "jose";
import { expect, test, vi } from "vitest";
import { TRIAL_AUDIENCE, TrialIssuer } from "../../../src/cli/demo/trial-issuer.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import type { HttpGet, HttpGetResponse } from "../../../src/runtime/env/env.ts";
import { sha256 } from "../../../src/runtime/env/real/env.ts";
import { fetchKeys } from "../../../src/security/oidc/discovery.ts";
import { PAUSE_MS, REFRESH_MS } from "../../../src/security/oidc/jwks.ts";
import { nameOf, rolesOf } from "../../../src/security/oidc/person.ts";
import { connectionFrom, type Json, makeNode, type Node, until } from "../../api/http/harness.ts";
import { grantsOf } from "../../db/rules/shop.ts";
import { bearer, trustIn, withPersons } from "./persons.ts";

const DISK = "disk.0123456789abcdef0123456789abcdef";
const WRITER = (["read", "write"] as const).map((verb) => ({ verb, bucketPrefix: "shop" }));

async function shop(clients: "open" | "tokens" = "tokens") {
  const node = makeNode(0, { config: { clients }, deps: { diskTokenHash: () => sha256(utf8(DISK)) } });
  const issuer = await withPersons(node, WRITER);
  const ask = (token: string, method = "GET", path = "/v1/login", data?: unknown): Promise<Json> =>
    node.json(method, path, data, { headers: bearer(token) });
  const setIssuer = (more: object): Promise<Json> =>
    ask(DISK, "PUT", "/v1/issuers/shop", { ...trustIn(issuer, "customer"), ...more });
  return { node, issuer, ask, setIssuer };
}

/** Lets the pause between two fetches pass, once somebody waits for that. */
async function afterPause<T>(node: Node, asked: Promise<T>): Promise<T> {
  let turns = 0;
  await until(() => ++turns > 200);
  node.advance(PAUSE_MS);
  return asked;
}

const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString("base64url");

test("a person has the rights of the issuer's roles and is the author, also where clients need no token", async () => {
  for (const clients of ["tokens", "open"] as const) {
    const { node, issuer, ask } = await shop(clients);
    const ada = issuer.token("ada");
    expect(await ask(ada)).toMatchObject({ name: "shop:ada", grants: WRITER });
    await node.call("PUT", "/v1/kv/shop/k", { headers: bearer(ada), body: "1" });
    expect(JSON.stringify(await ask(ada, "GET", "/v1/explain/shop/k"))).toContain('"shop:ada"');
    expect(await ask(ada, "PUT", "/v1/kv/other/k", 1)).toMatchObject({ status: 403 });
    expect(await ask(issuer.token("ada", { aud: "x" }))).toMatchObject({ status: 401 });
    expect((await node.call("GET", "/v1/kv/shop/k")).status).toBe(clients === "open" ? 200 : 401);
    expect(node.deps.issuers.checks).toMatchObject({ accepted: 1, audience: 1 });
    const metrics = await (await node.call("GET", "/metrics", { headers: bearer(DISK) })).text();
    expect(metrics).toContain('starling_jwt_checks_total{outcome="audience"} 1');
    expect(metrics).toContain('starling_issuer_keys{issuer="shop"} 1');
  }
});

test("without issuers, a node that asks for no token ignores a JWT that a proxy passes on", async () => {
  const node = makeNode();
  const token = new TrialIssuer("https://proxy.test", "", () => node.nowMs).token("ada");
  expect(await node.json("GET", "/v1/login", undefined, { headers: bearer(token) })).toMatchObject({ grants: null });
});

test("each wrong token gets 401 with its reason, and no number of them locks its address out", async () => {
  const { node, issuer } = await shop();
  const now = node.nowMs / 1_000;
  const [header, claims, signature] = issuer.token("ada").split(".");
  const [published] = JSON.parse(issuer.answer("GET", "/keys").body).keys;
  const shared = `${part({ alg: "HS256", kid: published.kid })}.${claims}`;
  const forger = new TrialIssuer(issuer.url, "forger", () => node.nowMs);
  const cases: [string, RegExp][] = [
    [issuer.token("ada", { aud: ["x", "y"] }), /another audience/],
    [issuer.token("ada", { aud: undefined }), /"aud" is missing/],
    [issuer.token("ada", { aud: undefined, client_id: "x", azp: TRIAL_AUDIENCE }), /it has client_id "x"/],
    [issuer.token("ada", { aud: "x", azp: TRIAL_AUDIENCE }), /another audience/],
    [issuer.token("ada", { aud: [], client_id: TRIAL_AUDIENCE }), /another audience/],
    [issuer.token("ada", { iss: `${issuer.url}/` }), /no issuer has the URL/],
    [issuer.token("ada", { exp: now - 60 }), /expired at .* this node's clock says 2023-11-14T22:13:20/],
    [issuer.token("ada", { exp: undefined }), /"exp" is missing/],
    [issuer.token("ada", { exp: 1e300 }), /"exp" is missing or malformed/],
    [issuer.token("ada", { nbf: now + 61 }), /valid from .* this node's clock/],
    [issuer.token(""), /"sub" is missing/],
    [issuer.token("ada", { more: "x".repeat(13_000) }), /at most 16384/],
    [`${part({ alg: "none" })}.${claims}.`, /must be signed with/],
    [`${shared}.${createHmac("sha256", published.x).update(shared).digest("base64url")}`, /must be signed with/],
    [`${header}.${issuer.token("bob").split(".")[1]}.${signature}`, /signature/],
    [forger.token("ada", {}, { kid: published.kid }), /signature/],
    [issuer.token("ada", {}, { alg: "RS256" }), /signature/],
    [issuer.token("ada", {}, { crit: ["unknown"], unknown: 1 }), /signature/],
    ["a.b.c", /header/],
    ["a.b.c.d.e", /three parts/],
  ];
  const by = connectionFrom("10.0.0.7");
  const ask = (token: string): Promise<Response> =>
    node.app.fetch(new Request("http://localhost/v1/login", { headers: bearer(token) }), undefined, by);
  for (const [token, why] of [...cases, ...cases]) {
    const refused = await ask(token);
    expect([refused.status, ((await refused.json()) as Json).detail]).toEqual([401, expect.stringMatching(why)]);
    expect(refused.headers.get("www-authenticate")).toContain("invalid_token");
  }
  const good = [{ exp: now - 59 }, { nbf: now + 60 }, { aud: ["x", TRIAL_AUDIENCE] }];
  for (const token of [DISK, ...good.map((more) => issuer.token("ada", more))])
    expect((await ask(token)).status).toBe(200);
});

test("keys of RSA and of curves sign persons in, with or without a kid; weak or published secrets don't", async () => {
  const { node, issuer, ask, setIssuer } = await shop();
  const rsa = generateKeyPairSync("rsa", { modulusLength: 2_048 });
  const weak = generateKeyPairSync("rsa", { modulusLength: 1_024 });
  const [curve, leaked] = [0, 1].map(() => generateKeyPairSync("ec", { namedCurve: "P-256" })) as [Json, Json];
  const published = { rsa: rsa.publicKey, weak: weak.publicKey, curve: curve.publicKey, leaked: leaked.privateKey };
  const keys = Object.entries(published).map(([kid, key]) => ({ ...key.export({ format: "jwk" }), kid }));
  const others = [null, { kty: "oct", k: "c2VjcmV0", kid: "oct" }, { ...keys[0], kid: "enc", use: "enc" }];
  node.web.set("keys.test", () => ({ status: 200, body: JSON.stringify({ keys: [...others, ...keys] }) }));
  expect((await setIssuer({ keysUrl: "https://keys.test/" })).keys.ids).toEqual(["rsa", "weak", "curve"]);
  const claims = { iss: issuer.url, sub: "ada", aud: TRIAL_AUDIENCE, exp: node.nowMs / 1_000 + 60 };
  for (const [header, { privateKey }] of [
    [{ alg: "RS256", kid: "rsa" }, rsa],
    [{ alg: "PS512", kid: "rsa" }, rsa],
    [{ alg: "ES256", kid: "curve" }, curve],
    [{ alg: "ES256" }, curve],
  ] as const)
    expect((await ask(await new SignJWT(claims).setProtectedHeader(header).sign(privateKey))).name).toBe("shop:ada");
  const text = `${part({ alg: "RS256", kid: "weak" })}.${part(claims)}`;
  expect((await ask(`${text}.${sign("sha256", utf8(text), weak.privateKey).toString("base64url")}`)).status).toBe(401);
});

test("callers with unknown keys share one fetch, and a withdrawn key ends its tokens at the next one", async () => {
  const { node, issuer, ask } = await shop();
  const old = issuer.token("ada");
  expect((await ask(old)).name).toBe("shop:ada");
  const asked: string[] = [];
  node.web.set("login.test", (path) => {
    asked.push(path);
    return issuer.answer("GET", path);
  });
  issuer.rotate();
  // So many sign in over several turns of the event loop.
  vi.spyOn(node.env.timers, "soon").mockImplementation((call) => void Promise.resolve().then(call));
  const tokens = Array.from({ length: 40 }, (_, i) => issuer.token(`p${i}`, {}, i % 2 ? { kid: `made-up-${i}` } : {}));
  const answers = await afterPause(node, Promise.all(tokens.map((token) => ask(token))));
  expect(answers.map(({ name, status }) => name ?? status)).toEqual(tokens.map((_, i) => (i % 2 ? 401 : `shop:p${i}`)));
  expect(asked).toEqual(["/.well-known/openid-configuration", "/keys"]);
  issuer.withdraw();
  expect((await ask(old)).name).toBe("shop:ada");
  node.advance(REFRESH_MS);
  await node.deps.issuers.keys.get("shop")?.running;
  expect((await afterPause(node, ask(old))).detail).toMatch(/doesn't publish the key/);
});

test("an issuer that answers wrongly is shown to the administrator, and its persons get 503", async () => {
  const { node, ask, setIssuer } = await shop();
  const found = (url: string, jwks_uri: string): string => JSON.stringify({ issuer: url, jwks_uri });
  const cases: [(url: string, isKeys: boolean) => [number, string], RegExp][] = [
    [() => [302, ""], /answered with 302/],
    [() => [200, "<html>"], /no discovery document/],
    [(url) => [200, found("https://other.test", `${url}/keys`)], /calls itself "https:\/\/other.test"/],
    [(url) => [200, found(url, "http://keys.test/keys")], /no URL of https/],
    [(url) => [200, found(url, "http://127.0.0.1:1/keys")], /no URL of https/],
    [(url, isKeys) => [200, isKeys ? '{"keys":[]}' : found(url, `${url}/keys`)], /no public key/],
  ];
  for (const [i, [answer, why]] of cases.entries()) {
    const url = `https://wrong-${i}.test`;
    node.web.set(`wrong-${i}.test`, (path) => {
      const [status, body] = answer(url, path === "/keys");
      return { status, body };
    });
    expect((await setIssuer({ url })).keys).toEqual({ ids: [], fetchedAt: null, problem: expect.stringMatching(why) });
    const token = new TrialIssuer(url, "", () => node.nowMs).token("ada");
    expect(await ask(token)).toMatchObject({ status: 503, type: "issuer-unreachable" });
  }
  expect(await setIssuer({ url: "http://login.test" })).toMatchObject({ status: 400, type: "bad-issuer" });
});

test("a known token follows the configuration and the clock, and so does a stream that it has opened", async () => {
  const changes: ((it: Awaited<ReturnType<typeof shop>>) => unknown)[] = [
    ({ node }) => node.advance(3_660_000),
    ({ setIssuer }) => setIssuer({ audiences: ["other"] }),
    ({ setIssuer }) => setIssuer({ rolesClaim: "roles" }),
    ({ node }) => node.call("DELETE", "/v1/issuers/shop", { headers: bearer(DISK) }),
  ];
  for (const [i, change] of changes.entries()) {
    const it = await shop(i === 0 ? "open" : "tokens");
    const headers = bearer(it.issuer.token("ada"));
    const stream = await it.node.call("GET", "/v1/changes?bucket=shop", { headers });
    const ended = stream.text();
    await change(it);
    it.node.advance(5_000);
    await ended;
    const again = await it.node.call("GET", "/v1/kv/shop", { headers });
    expect([stream.status, again.status]).toEqual([200, i === 2 ? 403 : 401]);
  }
});

test("limits count for each person, with all of that person's tokens", async () => {
  const { node, issuer, ask } = await shop();
  const taken = async (sub: string): Promise<number> => {
    const answers = await Promise.all(Array.from({ length: 9 }, (_, jti) => ask(issuer.token(sub, { jti }))));
    return answers.filter(({ status }) => status !== 429).length;
  };
  await ask(DISK, "PUT", "/v1/limits/customer", { reads: 2 });
  expect([await taken("ada"), await taken("bob")]).toEqual([2, 2]);
  await ask(DISK, "PUT", "/v1/limits/shop:*", { reads: 3 });
  await ask(DISK, "PUT", "/v1/limits/shop:dan", { reads: 5 });
  expect([await taken("cy"), await taken("dan")]).toEqual([3, 5]);
  // The names of these persons have a hash.
  for (const [sub, reads] of [
    ["jürgen", 4],
    ["x".repeat(80), 6],
  ] as const) {
    const path = `/v1/limits/shop:${encodeURIComponent(sub)}`;
    await ask(DISK, "PUT", path, { reads });
    expect(await taken(sub)).toBe(reads);
    await node.call("DELETE", path, { headers: bearer(DISK) });
  }
  expect((await ask(DISK, "GET", "/v1/limits")).limits).toHaveLength(3);
});

test("a cookie takes a JWT, and only administrators see issuers", async () => {
  const { node, issuer, ask } = await shop();
  const token = issuer.token("ada");
  expect(await node.json("POST", "/v1/login", { token })).toEqual({ name: "shop:ada" });
  const headers = { cookie: `starling-token=${token}` };
  expect((await node.call("GET", "/v1/kv/shop", { headers })).status).toBe(200);
  expect((await ask(token, "GET", "/v1/issuers")).status).toBe(403);
  const shown = await ask(DISK, "GET", "/v1/issuers/shop");
  expect(shown).toMatchObject({ url: issuer.url, skewMs: 60_000, keys: { problem: null } });
  expect((await ask(DISK, "GET", "/v1/issuers")).issuers).toEqual([shown]);
});

test("different persons have different names, of at most 64 plain characters", () => {
  const long = "x".repeat(60);
  const cut = nameOf({ issuer: "shop" }, long, sha256);
  const subs = ["ada", long, `${long}y`, long.slice(1), cut, cut.slice(5), "zoë", "zoé", "a\nb", "\ud800", "\ud801"];
  const names = ["shop", "s".repeat(32)].flatMap((issuer) => subs.map((sub) => nameOf({ issuer }, sub, sha256)));
  expect(new Set(names).size).toBe(names.length);
  for (const name of names) expect(name).toMatch(/^[ -~]{1,64}$/);
});

test("a claim chooses only among the issuer's roles", () => {
  const roles = (rolesClaim: string, more: object): string[] =>
    rolesOf({ roles: ["customer", "staff"], rolesClaim }, { iss: "", sub: "ada", aud: "", exp: 0, ...more });
  expect(roles("roles", { roles: ["admin", "staff"] })).toEqual(["staff"]);
  expect(roles("scope", { scope: "openid customer" })).toEqual(["customer"]);
  expect(roles("realm.roles", { realm: { roles: ["staff"] } })).toEqual(["staff"]);
  expect(roles("https://a.test/roles", { "https://a.test/roles": "staff" })).toEqual(["staff"]);
  expect([roles("roles", {}), roles("roles", { roles: { staff: true, customer: false } })]).toEqual([[], ["staff"]]);
});

test("names such as ROLE_USER choose a role only if the administrator has asked for that, and the 403 says how", async () => {
  const { issuer, ask, setIssuer } = await shop();
  const roles = ["role-user", "org-admin", "inspector-write"];
  for (const role of roles)
    await ask(DISK, "PUT", `/v1/roles/${role}`, { grants: [{ verb: "read", bucketPrefix: role }] });
  const ada = issuer.token("ada", { roles: ["ROLE_USER", "org:admin", "Inspector.Write", "Admin"] });
  await setIssuer({ roles, rolesClaim: "roles" });
  expect((await ask(ada, "GET", "/v1/kv/role-user")).detail).toContain("--roles-claim 'slug(roles)'");
  await setIssuer({ roles, rolesClaim: "slug(roles)" });
  expect((await ask(ada)).grants.map(({ bucketPrefix }: Json) => bucketPrefix)).toEqual(roles);
});

test("no claim leads persons of two issuers to the same records", async () => {
  const { node, ask } = await shop();
  const setRole = (role: string, rights: string): Promise<Json> =>
    ask(DISK, "PUT", `/v1/roles/${role}`, { grants: grantsOf(rights) });
  const addOther = (role: string): Promise<Json> =>
    ask(DISK, "PUT", "/v1/issuers/other", trustIn({ url: "https://other.test" }, role));
  const SHARED = { status: 409, type: "issuers-share-records" };
  await setRole("customer", "write:b/mail/{email}/ write:b/cart/{iss}/{sub}/");
  expect(await addOther("customer")).toMatchObject(SHARED);
  await setRole("guest", "read:b/mail/");
  expect(await addOther("guest")).toMatchObject({ issuer: "other" });
  for (const rule of ["mail/{https://x.test/name}/in", "{team}/", "cart/{name}/", "mail/{iss}/{email}/"])
    expect(await setRole("guest", `read:b/${rule}`), rule).toMatchObject(SHARED);
  for (const rule of ["b/cart/{iss}/{email}/", "b/mail/{email}", "c/mail/{email}/", "b/post/{email}/"])
    expect(await setRole("guest", `read:${rule}`), rule).toMatchObject({ role: "guest" });
  const signing = (keyPattern: string, field: string): object => ({
    grants: [{ verb: "create", bucketPrefix: "b", keyPattern, fields: [{ field, is: "{sub}" }] }],
  });
  await ask(DISK, "PUT", "/v1/roles/customer", signing("notes/", "author"));
  expect(await ask(DISK, "PUT", "/v1/roles/guest", signing("notes/", "author"))).toMatchObject(SHARED);
  for (const apart of [signing("notes/", "guest"), signing("guests/", "author")])
    expect(await ask(DISK, "PUT", "/v1/roles/guest", apart)).toMatchObject({ role: "guest" });
  await setRole("customer", "write:b/mail/{email}/ write:b/cart/{iss}/{sub}/");
  // What an earlier version has agreed on stops no other change.
  const said = { by: "test", reason: null, ifVersion: null };
  await node.plane.propose({ kind: "set-role", role: "guest", grants: grantsOf("read:b/mail/{email}/"), ...said });
  expect(await setRole("guest", "read:b/mail/{email}/ read:c")).toMatchObject({ added: ["read:c"] });
});

test("requests for discovery and keys name their program", async () => {
  const named: unknown[] = [];
  const issuer = new TrialIssuer("https://login.test", "", () => 0);
  const httpGet = async ({ path, headers }: HttpGet): Promise<HttpGetResponse> => {
    named.push(headers["user-agent"]);
    return issuer.answer("GET", path);
  };
  await fetchKeys({ httpGet }, { url: issuer.url }, new AbortController().signal);
  expect(named).toEqual(["Starling", "Starling"]);
});
