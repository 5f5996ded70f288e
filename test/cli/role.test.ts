import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { rightWarnings } from "../../src/cli/framework/pattern-warnings.ts";
import { runProgram } from "../../src/cli/run.ts";
import { grantOf } from "../../src/client/app/grants.ts";
import { MAX } from "../../src/core/metadata/schemas.ts";
import type { Json } from "../api/http/harness.ts";
import { DISK, grantsOf, Shop } from "../db/rules/shop.ts";

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};
const PARTS = { version: "", main: "", runNode: notHere, waitFor: notHere, recover: notHere, openRestoring: notHere };

/** Runs `starling role …`, or another command, against the shop's node, and returns the exit code and all that was printed. */
function commandsFor(shop: Shop, command = "role"): (line: string) => Promise<[number, string]> {
  let printed = "";
  vi.spyOn(NodeClient.prototype, "json").mockImplementation((method, path, data, options) =>
    shop.admin(method, path, data, options?.headers),
  );
  for (const stream of [process.stdout, process.stderr])
    vi.spyOn(stream, "write").mockImplementation((text) => {
      printed += text;
      return true;
    });
  onTestFinished(() => void vi.restoreAllMocks());
  return async (line) => {
    printed = "";
    return [await runProgram([process.execPath, "starling", command, ...line.split(" ")], PARTS), printed];
  };
}

const CUSTOMER = "read:shop/product/ write:shop/cart/{sub}/";

test("role try says what each right covers", async () => {
  const role = commandsFor(new Shop(0));
  await role(`set customer ${CUSTOMER}`);
  const [code, text] = await role("try customer --as ada write shop/cart/bob/x");
  expect([code, ...text.split("\n").slice(0, 3)]).toEqual([
    1,
    "ada may not write shop/cart/bob/x",
    "  no   read:shop/product/: gives no right to write",
    '  no   write:shop/cart/{sub}/: covers only keys that begin with "cart/ada/"',
  ]);
  expect(await role("try customer --as ada read shop/cart/ada/x")).toEqual([
    0,
    expect.stringContaining("yes  write:shop"),
  ]);
  const proposed = "try new --with read:shop/team/{groups}/ read shop/team/red/x";
  expect(await role(proposed)).toEqual([1, expect.stringContaining("the claim groups is missing")]);
  expect(await role(`${proposed} --claim groups=blue --claim groups=red`)).toEqual([
    0,
    expect.stringContaining('"team/red/"\n'),
  ]);
  expect((await role("try customer --as ada read shop"))[1]).toContain("covers keys, not a whole bucket");
  expect((await role("try operator operate"))[0]).toBe(0);
});

test("a change whose cases fail is refused, a dry run changes nothing, and an earlier version comes back", async () => {
  const shop = new Shop(0);
  const role = commandsFor(shop);
  const folder = mkdtempSync(join(tmpdir(), "starling-role-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "cases.txt");
  writeFileSync(file, '# carts\nada write "shop/cart/ada/a b" allow\r\n\nada read shop/cart/bob/x deny groups=a\n');
  const rights = async (): Promise<Json[]> =>
    (await shop.admin("GET", "/v1/roles/customer/history")).history.map(({ grants }: Json) => grants);
  expect(await role(`set customer ${CUSTOMER} --expect ${file}`)).toEqual([
    0,
    expect.stringContaining("all 2 cases hold"),
  ]);
  expect(await role(`set customer write:shop/cart/ --expect ${file}`)).toEqual([
    1,
    expect.stringContaining("failed: ada may read shop/cart/bob/x"),
  ]);
  expect((await role("set customer read:shop/product/ read:news --dry-run"))[1]).toContain(
    "would gain read:news and lose write:shop/cart/{sub}/",
  );
  expect(await rights()).toEqual([grantsOf(CUSTOMER)]);
  await role("set customer read --reason hurry");
  expect((await role(`try customer --expect ${file}`))[0]).toBe(1);
  await role("revert customer");
  expect(await rights()).toEqual([CUSTOMER, "read", CUSTOMER].map(grantsOf));
  expect((await role("history customer"))[1]).toMatch(/disk\s+back to version \d+.*disk\s+hurry\s+read\s/s);
  expect((await role("revert customer 99999"))[0]).toBe(3);
  writeFileSync(file, "\ufeffzoë write shop/cart/zoë/x allow\r\n", "utf16le");
  expect(await role(`try customer --expect ${file}`)).toEqual([0, expect.stringContaining("all 1 cases hold")]);
  writeFileSync(file, "zoë write shop/cart/zoë/x allow\n", "latin1");
  expect(await role(`try customer --expect ${file}`)).toEqual([2, expect.stringContaining("line 1 is not UTF-8")]);
  writeFileSync(file, "ada write shop/x\n");
  expect(await role(`try customer --expect ${file}`)).toEqual([2, expect.stringContaining("line 1")]);
});

test("the node itself refuses failing cases, outdated versions and malformed rules", async () => {
  const shop = new Shop(0);
  const put = async (body: Json, headers = {}, query = ""): Promise<string> => {
    const answer: Json = await (
      await shop.ask(DISK, { method: "PUT", path: `/v1/roles/a${query}`, body, headers })
    ).json();
    return answer.type ?? "set";
  };
  const grants = grantsOf(CUSTOMER);
  expect(await put({ grants }, { "if-match": '"0"' })).toBe("set");
  const [{ version }] = (await shop.admin("GET", "/v1/roles/a/history")).history;
  await shop.setRole("another", "read");
  const cases = [{ as: "ada", verb: "write", record: "shop/product/x", expect: "allow" }];
  expect([
    await put({ grants, cases }),
    await put({ grants }, { "if-match": '"0"' }, "?dryRun"),
    await put({ grants }, { "if-match": `"${version}"` }),
    await put({ grants }, { "if-match": `"${version}"` }),
  ]).toEqual(["cases-failed", "version-mismatch", "set", "version-mismatch"]);
  for (const right of ["admin:shop/a/", "read:/a/", "read:shop/a-{sub}/", "read:shop/{sub", "read:shop/{}/"])
    expect([right, await put({ grants: grantsOf(right) })]).toEqual([right, "bad-role"]);
  for (let i = 0; i < MAX.roleHistory; i++) await put({ grants });
  expect((await shop.admin("GET", "/v1/roles/a/history")).history).toHaveLength(1 + MAX.roleHistory);
  // The largest role: its history is cut by bytes.
  const largest = Array.from({ length: MAX.grantsOfRole }, () => ({
    verb: "resolve",
    bucketPrefix: "b".repeat(64),
    keyPattern: "€".repeat(128),
  }));
  for (let i = 0; i < 4; i++) await put({ grants: largest });
  expect(Buffer.byteLength(JSON.stringify(shop.node.plane.state?.roles.get("a")))).toBeLessThan(
    10_240 + MAX.roleHistoryBytes,
  );
});

test("role set refuses a condition whose field the records won't have", async () => {
  const shop = new Shop(0);
  await shop.admin("PUT", "/v1/schemas/shop?prefix=team/", { properties: { by: true }, additionalProperties: false });
  const role = commandsFor(shop);
  const said = async (right: string): Promise<string> => (await role(`set member ${right} --dry-run`))[1];
  expect(await said("update(bye=unchanged):shop/team/{groups}/")).toContain("allows no field bye");
  expect(await said("update(/by=unchanged):shop/cart/")).toContain("the slash in /by");
  expect(await said("update(by!={sub}):shop/cart/")).toContain("the ! in by!");
  expect(await said("update(review.*=unchanged):shop/cart/")).toContain("the * in review.*");
  expect(await said("update(lines.0.by=unchanged):shop/cart/")).toContain("doesn't look into arrays");
  await shop.admin("PUT", "/v1/schemas/shop?prefix=order/", { properties: { lines: { type: "array" } } });
  expect(await said("update(lines.by=unchanged):shop/order/")).toContain("allows no field lines.by");
  for (const right of ["update(by=unchanged):shop/team/", "update(bye=unchanged):shop/"])
    expect(await said(right)).not.toContain("may not guard");
  const [a, b] = ["a", "b"].map((name) =>
    JSON.stringify({ properties: { kind: true, [name]: true }, additionalProperties: false }),
  );
  for (const choice of [`{"oneOf":[${a},${b}]}`, `{"if":{"required":["a"]},"then":${a},"else":${b}}`]) {
    await shop.admin("PUT", "/v1/schemas/shop?prefix=team/", JSON.parse(choice));
    expect(await said("update(c=unchanged):shop/team/")).toContain("allows no field c");
    expect(await said("update(b=unchanged):shop/team/")).not.toContain("may not guard");
  }
});

test("role set refuses a right that lifts another's condition, and names the rights that it takes away", async () => {
  const shop = new Shop(0);
  const role = commandsFor(shop);
  const said = async (other: string): Promise<string> =>
    (await role(`set member update(by={sub}):shop/team/{groups}/ ${other} --dry-run`))[1];
  for (const other of ["write:sh*", "write:shop/team/", "update(author=unchanged):shop/team/{groups}/"])
    expect(await said(other)).toContain(`rights add up, and ${other} doesn't guard by`);
  for (const other of ["read", "create:shop/team/", "write:shop/team/{sub}", "write(by=unchanged):shop/team/"])
    expect(await said(other)).not.toContain("rights add up");
  expect((await role("set member read:shop/a/ read:shop/b/"))[1]).not.toContain("has lost");
  expect((await role("set member read:shop/b/"))[1]).toContain("member has lost read:shop/a/");
});

test("a star is refused in a right and accepted in a stored prefix, with the form that was probably meant", async () => {
  const shop = new Shop(0);
  const role = commandsFor(shop);
  expect(await role("set r write:app/claim/*")).toEqual([2, expect.stringContaining("write 'write:app/claim/'")]);
  expect((await role("set r read:app/*"))[1]).toContain("For all keys, write 'read:app/'");
  expect((await role("set r read:app/claim/*/total"))[1]).toContain("can fill a segment");
  expect((await role("set r write:app/claim/"))[1]).not.toContain("wildcard");
  const warned = [0, expect.stringContaining("write --prefix 'claim/'")];
  expect(await commandsFor(shop, "policy")("set app lww --prefix claim/*")).toEqual(warned);
  const table = commandsFor(shop, "table");
  vi.spyOn(NodeClient.prototype, "json").mockResolvedValue({ version: 1, schemas: [] });
  expect(await table("set claims --column title:text --prefix claim/*")).toEqual(warned);
  expect(await table("set claims --column title:text --prefix claim/{sub}/")).toEqual(warned);
});

test.each(["team/*", "team/{sub}/", "team/{sub in members/}/", "team/:id/"])(
  "the prefix %s is refused for a schema, which would check nothing there",
  async (prefix) => {
    const path = `/v1/schemas/shop?prefix=${encodeURIComponent(prefix)}`;
    await expect(new Shop(0).admin("PUT", path, { type: "object" })).rejects.toThrow("would match only itself");
  },
);

test.each([
  ["write:app/cart/$uid/", ["$uid is plain text"]],
  ["write:app/{sub in members/}/", ["the members of the set members/members get this right on all sets in members/"]],
  ["write:app/a/{sub in a/sets/}/", ["the members of the set a/sets/sets get"]],
  ["write:app/team/{sub in members/}/", []],
  ["write:app/members/{sub in members/}/", []],
  ["write:app/price/in$/", []],
  ["read:app/a/,write:app/b/", ["is read as one key pattern"]],
  ["read:app/a/,", ["is read as one key pattern"]],
  ["read:app/a,b/", []],
  ["write:app/team/{sub in app/members/}/", ["Leave the bucket out of the braces"]],
])("%s gets its warnings", (right, warnings) => {
  expect(rightWarnings(grantOf(right))).toEqual(warnings.map((text) => expect.stringContaining(text)));
});
