import { expect, test } from "vitest";
import type { Json } from "../api/http/harness.ts";
import { Operator } from "../cli/apply/kit.ts";
import { DISK, grantsOf, Shop } from "../db/rules/shop.ts";
import { trustIn, withPersons } from "./oidc/persons.ts";

// A token's label is its `{sub}`, and a user may have the same `sub`.

const SHARED = "issuers-share-records";
const OWN = "write:notes/{sub}/";

/** Returns a function that makes a change, and returns the type of its refusal, or "done". */
function changesAt(shop: Shop): (method: string, path: string, body: unknown) => Promise<string> {
  return async (method, path, body) => {
    const response = await shop.ask(DISK, { method, path, body });
    return response.ok ? "done" : ((await response.json()) as Json).type;
  };
}

test.each([
  [OWN, OWN, SHARED],
  [OWN, "read:notes/{groups}/", SHARED],
  [OWN, "write:notes/{iss}/{sub}/", SHARED],
  ["write:notes/a/{sub in members/}/", "write:notes/b/{email in members/}/", SHARED],
  ["create(author={sub}):notes/", "create(author={sub}):notes/a/", SHARED],
  ["write:notes/robot/{sub}/", "write:notes/user/{sub}/", "done"],
  ["write:notes/{iss}/{sub}/", "write:notes/{iss}/{sub}/", "done"],
  ["write:notes/", OWN, "done"],
])("tokens with %s and users with %s: %s, whichever change is the last", async (ofTokens, ofUsers, result) => {
  for (const last of ["token", "certificate", "issuer", "robot", "user"] as const) {
    const change = changesAt(new Shop(0));
    const setRole = (role: string, rights: string) => change("PUT", `/v1/roles/${role}`, { grants: grantsOf(rights) });
    const steps = {
      robot: () => setRole("robot", ofTokens),
      user: () => setRole("user", ofUsers),
      issuer: () => change("PUT", "/v1/issuers/login", trustIn({ url: "https://login.test" }, "user")),
      token: () => change("POST", "/v1/tokens", { roles: ["robot"], label: "billing" }),
      certificate: () => change("POST", "/v1/tokens", { roles: ["robot"], certificate: "billing" }),
    };
    for (const role of ["robot", "user"]) await setRole(role, "read:other");
    for (const step of ["robot", "user", "issuer", "token"] as const)
      if (step !== (last === "certificate" ? "token" : last)) expect(await steps[step](), step).toBe("done");
    expect(await steps[last](), last).toBe(result);
  }
});

test("a stored overlap keeps working and its token can be renewed, but no label is added to it", async () => {
  const shop = new Shop(0);
  const token = await shop.token("customer", OWN);
  await withPersons(shop.node, grantsOf(OWN));
  await shop.json(token, "PUT", "/v1/kv/notes/ada/a", 1);
  const change = changesAt(shop);
  expect([
    await change("POST", `/v1/tokens/${token.split(".")[0]}/renew`, {}),
    await change("PUT", "/v1/roles/customer", { grants: grantsOf(`${OWN} read:news`) }),
    await change("POST", "/v1/tokens", { roles: ["customer"] }),
    await change("POST", "/v1/tokens", { roles: ["customer"], label: "bob" }),
  ]).toEqual(["done", "done", "done", SHARED]);
});

test("`apply` refuses the overlap before it changes anything", async () => {
  const operator = await Operator.start();
  await operator.must(`role set own ${OWN}`);
  await operator.must("token create --role own --label billing");
  const { version } = operator;
  const issuers = "issuers: { login: { url: 'https://login.example/', audiences: [app], roles: [user] } }";
  const { err } = await operator.apply(`roles: { user: ["${OWN}"] }\n${issuers}`);
  expect([err, operator.version]).toEqual([expect.stringContaining('tokens such as "billing"'), version]);
});
