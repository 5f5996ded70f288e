import { beforeAll, describe, expect, test } from "vitest";
import { RIGHTS } from "../../api/http/declared-routes.ts";
import { EDITORS, type EditorRow, ROWS, type Row, type Whose, WITHOUT_ROW } from "./rows.ts";
import { readUntil, Shop } from "./shop.ts";
import { connect } from "./sockets.ts";

// Callers × routes × records. Two shops differ in one thing: in one of them other people have records. Ada must get the same answers from both.

const OWN = ["cart/{sub}/", "profile/{sub}", "automerge/{sub}"];
const rules = (verb: string): string => OWN.map((keys) => `${verb}:shop/${keys}`).join(" ");
const ALL_VERBS = ["read", "write", "resolve"];

const CALLERS = {
  "a person": { verbs: ALL_VERBS, signIn: (shop: Shop) => shop.person(rules("write")) },
  "a token with rules": { verbs: ALL_VERBS, signIn: (shop: Shop) => shop.token("till", rules("write")) },
  "a token that may only read": { verbs: ["read"], signIn: (shop: Shop) => shop.token("viewer", rules("read")) },
  "a token with rules and a whole bucket": {
    verbs: ALL_VERBS,
    signIn: (shop: Shop) => shop.token("mixed", `${rules("write")} read:news write:news resolve:news`),
  },
};
type CallerName = keyof typeof CALLERS;

/** Near misses of ada's rules. */
const NEIGHBOURS = [
  "shop/profile/adam",
  "shop/profile/ada/x",
  "shop/cart/adam/x",
  "shop/cart/ada",
  "shop-eu/cart/ada/x",
];

const takesRules = (route: string): boolean => /^caller$| keys?$/.test(RIGHTS[route] ?? "");

test("each route that holders of rules may call has a row", () => {
  const covered = new Set(ROWS.map(({ route }) => route));
  const wanted = Object.keys(RIGHTS).filter((route) => takesRules(route) && !(route in WITHOUT_ROW));
  expect([...covered].sort()).toEqual(wanted.sort());
});

interface Whole {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
}

/** The whole answer, but for the request's id and for tokens, which count everybody's writes. */
async function answerOf(shop: Shop, token: string, row: Row, whose: Whose): Promise<Whole> {
  const response = await shop.ask(token, row.ask(whose));
  const reader = response.body?.getReader();
  const text = await readUntil(reader, /event: (?:token|open)\ndata: .*\n\n/);
  await reader?.cancel();
  const { "starling-request-id": id = "", "starling-session": _, ...headers } = Object.fromEntries(response.headers);
  return { status: response.status, headers, text: text.replaceAll(id, "ID").replaceAll(/^id: .*$/gm, "TOKEN") };
}

async function editorAnswer(shop: Shop, token: string, row: EditorRow, who: string, end: RegExp): Promise<string> {
  const client = await connect(shop, row.target(who), token);
  for (const message of row.messages(who)) client.send(message);
  const text = await client.until(end);
  client.leave();
  return text.replace(/"instance":"[^"]*"/, "");
}

describe.each<[string, number, CallerName[]]>([
  ["at a node that has the records", 0, Object.keys(CALLERS) as CallerName[]],
  ["at a node outside their home", 4, ["a person", "a token with rules and a whole bucket"]],
])("%s", (_, shards, callers) => {
  const [full, empty] = [new Shop(shards), new Shop(shards)];
  const tokens = new Map<Shop, Map<string, string>>();
  const tokenOf = (shop: Shop, caller: string): string => tokens.get(shop)?.get(caller) ?? "";
  let ada: Whose;
  let bob: Whose;

  beforeAll(async () => {
    for (const shop of [empty, full]) {
      const made = new Map<string, string>();
      // The API would refuse tokens that share `{sub}` with users. So the user comes last, whose issuer is stored without that check.
      for (const caller of callers.toReversed()) made.set(caller, await CALLERS[caller].signIn(shop));
      tokens.set(shop, made);
      ada = { who: "ada", ...(await shop.fill("ada")) };
    }
    bob = { who: "bob", ...(await full.fill("bob")) };
    for (const record of NEIGHBOURS) await full.clash(record, "secret-bob");
  }, 60_000);

  test.each(callers)("%s gets the same answer for another's records as for missing ones", async (caller) => {
    for (const row of ROWS) {
      const { path, method } = row.ask(bob);
      const existing = await answerOf(full, tokenOf(full, caller), row, bob);
      const missing = await answerOf(empty, tokenOf(empty, caller), row, bob);
      expect(existing, `${method} ${path}`).toEqual(missing);
      expect(existing.text, `${method} ${path}`).not.toContain("secret-bob");
      const demanded = CALLERS[caller].verbs.includes(row.verb) ? [row.others] : [row.others, 403];
      expect(demanded, `${method} ${path}: ${existing.text}`).toContain(existing.status);
    }
    for (const [name, row] of Object.entries(EDITORS)) {
      const existing = await editorAnswer(full, tokenOf(full, caller), row, "bob", row.refusal);
      expect(existing, name).toEqual(await editorAnswer(empty, tokenOf(empty, caller), row, "bob", row.refusal));
    }
  });

  test.each(callers)("%s is served its own records, as far as its verbs go", async (caller) => {
    for (const row of ROWS) {
      const { path, method } = row.ask(ada);
      const { status, text } = await answerOf(full, tokenOf(full, caller), row, ada);
      const isAllowed = CALLERS[caller].verbs.includes(row.verb);
      expect(row.isServed(status, text, ada), `${method} ${path}: ${status} ${text}`).toBe(isAllowed);
    }
    for (const row of Object.values(EDITORS))
      expect(await editorAnswer(full, tokenOf(full, caller), row, "ada", /secret-ada/)).not.toMatch(row.refusal);
  });

  test("each row finds the other's records for a caller who has the whole bucket", async () => {
    const staff = await full.token("staff", "read:shop write:shop resolve:shop");
    for (const row of ROWS) {
      const { status, text } = await answerOf(full, staff, row, bob);
      expect(row.isServed(status, text, bob), `${row.ask(bob).path}: ${status} ${text}`).toBe(true);
    }
    for (const row of Object.values(EDITORS))
      expect(await editorAnswer(full, staff, row, "bob", /secret-bob/)).not.toMatch(row.refusal);
  });

  test.each(callers.filter((name) => name === "a person" || name === "a token with rules"))(
    "%s is refused every other route",
    async (caller) => {
      for (const route of Object.keys(RIGHTS).filter((one) => RIGHTS[one] !== "open" && !takesRules(one))) {
        const [method = "", form = ""] = route.split(" ");
        const path = form.replace("{bucket}", "shop").replace("{key}", "cart/ada/value").replace("{id}", "ada");
        const { status } = await full.ask(tokenOf(full, caller), { method: method.toUpperCase(), path });
        expect([route, status]).toEqual([route, 403]);
      }
    },
  );
});
