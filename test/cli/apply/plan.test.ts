import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { breakingChanges } from "../../../src/cli/apply/breaking-changes.ts";
import { itemsOf } from "../../../src/cli/apply/check-configuration.ts";
import { devItemsOf } from "../../../src/cli/apply/dev-items.ts";
import { findFile } from "../../../src/cli/apply/find-file.ts";
import { type Item, ofKind, placeOf } from "../../../src/cli/apply/items.ts";
import { narrowings } from "../../../src/cli/apply/narrowings.ts";
import { planOf } from "../../../src/cli/apply/plan.ts";
import { readFile } from "../../../src/cli/apply/read-file.ts";
import { stepsOf } from "../../../src/cli/apply/steps.ts";
import { trySteps } from "../../../src/cli/apply/trial.ts";
import { counter, defineApp, flag, type Kind, map, setOf, storedAs } from "../../../src/client/app/index.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";
import { compileSchema } from "../../../src/db/schemas/compile.ts";
import { BASE_LEVEL, LEVEL_KNOWN } from "../../../src/kernel/features.ts";
import { fileWith, tempFolder } from "./kit.ts";

function stateAt(featureLevel: number): ControlState {
  const tables = ["buckets", "policies", "schemas", "tables", "roles", "issuers", "apiTokens", "bucketKeys"];
  return { version: 1, featureLevel, ...Object.fromEntries(tables.map((name) => [name, new Map()])) } as ControlState;
}

describe("files", () => {
  const [yaml, json] = ["roles:\r\n  é: [read]\r\n", '{\r\n\t"roles": {\r\n\t\t"é": ["read"]\r\n\t}\r\n}\r\n'];
  test.each([
    ["c.yml", Buffer.from(`\ufeff${yaml}`), 2],
    ["c.yaml", Buffer.from(`\ufeff${yaml}`, "utf16le"), 2],
    ["c.json", Buffer.from(`\ufeff${json}`, "utf16le"), 3],
  ])("%s is read with a byte order mark and CRLF", async (name, bytes, line) => {
    const file = await readFile(fileWith(bytes, name));
    expect([file.configuration, file.lineOf(["roles", "é", 0])]).toEqual([{ roles: { é: ["read"] } }, line]);
  });

  test.each([
    ["c.json", '{"roles": {},\n"roles": {}}', 'line 2: the key "roles" appears twice'],
    ["c.json", '{"roles":\n nothing}', "c.json, line 2: "],
    ["c.yaml", "# nothing\n", "is empty"],
    ["c.yaml", "roles: {}\n---\nroles: {}", "line 2: a second document"],
    ["c.yaml", "roles: !env ROLES", "line 1: Unresolved tag"],
    ["c.yaml", "roles: *other", "c.yaml, line 1: Unresolved alias"],
    ["c.yaml", "roles: &self { a: *self }", "contains itself"],
  ])("%s is refused with %j", async (name, text, message) => {
    await expect(readFile(fileWith(text, name)).then((file) => itemsOf(file.configuration))).rejects.toThrow(message);
  });

  test("a folder may have only one", () => {
    const folder = tempFolder();
    expect(findFile(undefined, folder)).toBeNull();
    writeFileSync(join(folder, "starling.config.ts"), "");
    expect(findFile(undefined, folder)).toBe(join(folder, "starling.config.ts"));
    writeFileSync(join(folder, "starling.config.yaml"), "");
    expect(() => findFile(undefined, folder)).toThrow("several configuration files");
  });

  test("a Zod schema in place of a JSON Schema is refused", () => {
    expect(() => itemsOf({ buckets: { b: { schemas: { "": z.string() } } } })).toThrow(
      'buckets.b.schemas[""]: expected a JSON value, not a Zod schema',
    );
  });
});

test("what the cluster's feature level doesn't have is found before the first step", () => {
  const items = itemsOf({ roles: { prefix: ["read:shop*"], exact: ["read:shop"] } });
  const refusedAt = (level: number): string[] =>
    trySteps(stateAt(level), stepsOf(planOf(items, [], false))).map(({ path }) => path.join("."));
  expect([BASE_LEVEL, LEVEL_KNOWN].map(refusedAt)).toEqual([["roles.exact"], []]);
});

test("after each step, every user has only rights of the old or of the new configuration", async () => {
  const rights = fc.subarray(["read:x", "read:y", "read:z"]);
  const issuer = fc.record(
    {
      url: fc.constant("https://a.example/"),
      audiences: fc.subarray(["p", "q"], { minLength: 1 }),
      roles: fc.subarray(["a", "b"], { minLength: 1 }),
      rolesClaim: fc.constant("roles"),
    },
    { requiredKeys: ["url", "audiences", "roles"] },
  );
  const issuers = fc.dictionary(fc.constantFrom("i", "j"), issuer, { maxKeys: 1 });
  const configuration = fc.record({ roles: fc.record({ a: rights, b: rights }), issuers }).map(itemsOf);
  /** Each right of each kind of user, who has one audience and claims one role. */
  const accessOf = (items: readonly Item[]): string[] =>
    ofKind(items, "issuer").flatMap(({ value: { audiences, roles, rolesClaim } }) =>
      ofKind(items, "role").flatMap(({ name, value }) => {
        const claims = roles.includes(name) ? (rolesClaim ? [name] : ["a", "b", "none"]) : [];
        return claims.flatMap((claim) =>
          audiences.flatMap((audience) => value.map(({ bucketPrefix }) => `${audience} ${claim} ${bucketPrefix}`)),
        );
      }),
    );
  const property = fc.property(configuration, configuration, (before, after) => {
    const allowed = [...accessOf(before), ...accessOf(after)];
    let now = before;
    for (const step of stepsOf(planOf(after, before, true))) {
      now = [...now.filter((item) => placeOf(item) !== placeOf(step)), ...(step.after ? [step.after] : [])];
      expect(accessOf(now).filter((access) => !allowed.includes(access))).toEqual([]);
    }
    expect(planOf(after, now, true).changes).toEqual([]);
  });
  await fc.assert(property, { numRuns: 500, seed: 1 });
});

describe("breaking changes", () => {
  const closed = (properties: object, required: string[] = []): object => ({
    type: "object",
    additionalProperties: false,
    properties,
    required,
  });
  const tree = (leaf: object): object => ({
    $ref: "#/$defs/node",
    $defs: { node: closed({ a: leaf, b: { $ref: "#/$defs/node" } }) },
  });
  const [text, whole] = [{ type: "string" }, { type: "integer" }];
  const SCHEMAS = [
    ...[
      true,
      false,
      text,
      whole,
      { type: "number" },
      { type: "boolean" },
      { const: true },
      { type: ["string", "null"] },
    ],
    ...[
      { ...text, maxLength: 2 },
      { ...text, minLength: 1 },
      { enum: ["a", "bb"] },
      { enum: ["a", 1] },
      { anyOf: [text, whole] },
    ],
    ...[
      { ...whole, minimum: 0 },
      { ...whole, exclusiveMinimum: 0 },
      { ...whole, minimum: 0, maximum: 5 },
    ],
    ...[{ type: "array" }, { type: "array", items: text }, { type: "array", items: text, maxItems: 1 }],
    ...[
      closed({}),
      closed({ a: text }),
      closed({ a: text }, ["a"]),
      closed({ a: whole }),
      closed({ a: text, c: text }),
    ],
    ...[closed({ a: closed({ c: text }) }), tree(text), tree({ type: ["string", "integer"] })],
  ];
  const VALUES = [
    ...[null, true, false, "", "a", "c", "bb", "long", -1, 0, 1, 2, 6, 1.5, [], [1], ["a"], ["a", "a"]],
    ...[
      {},
      { a: "x" },
      { a: 1 },
      { c: "x" },
      { a: "x", c: "x" },
      { a: {} },
      { b: { a: "x" } },
      { b: { a: 1 } },
      { d: 1 },
    ],
  ];

  test("are reported exactly if the nodes' validator refuses a value that it accepted before", () => {
    const accepted = SCHEMAS.map((schema) => compileSchema(JSON.stringify(schema))).map((check) =>
      VALUES.filter((value) => check([value]) === null),
    );
    const wrong = SCHEMAS.flatMap((old, i) =>
      SCHEMAS.flatMap((next, j) => {
        const isBreaking = accepted[i]?.some((value) => !accepted[j]?.includes(value));
        return isBreaking === narrowings(old, next).length > 0
          ? []
          : JSON.stringify([old, next, narrowings(old, next)]);
      }),
    );
    expect(wrong).toEqual([]);
  });

  test("include a constraint that can't be compared", () => {
    expect(narrowings({ ...text, pattern: "^a" }, { ...text, pattern: "^[ab]" })).toEqual([
      expect.stringContaining("different pattern"),
    ]);
  });

  const problems = (before: unknown, after: unknown): string[] =>
    breakingChanges(planOf(itemsOf(after), itemsOf(before), true)).map(({ problem }) => problem);

  test("of a declaration are avoided by storedAs and a default", () => {
    const app = (fields: Parameters<typeof map>[0]): unknown =>
      defineApp({ buckets: { b: { records: { "o/": map(fields) } } } }).configuration();
    const first = app({ assignee: z.string() });
    expect(problems(first, app({ technician: z.string().optional(), priority: z.int() }))).toEqual([
      expect.stringMatching(/assignee is removed.*storedAs\("assignee"/),
      expect.stringMatching(/priority is newly required: give it a default/),
    ]);
    expect(
      problems(first, app({ technician: storedAs("assignee", z.string()), priority: z.int().default(1) })),
    ).toEqual([]);
  });

  test("include keys that get the schema of another prefix", () => {
    const [one, both] = [{ "": text }, { "": text, "n/": whole }].map((schemas) => ({ buckets: { b: { schemas } } }));
    expect(
      [problems(one, both), problems(both, one), problems({}, both), problems(both, {})].map(({ length }) => length),
    ).toEqual([1, 1, 0, 0]);
  });
});

describe("a new version of a declaration", () => {
  const itemsWith = (prefix: string, kind: Kind): Item[] =>
    itemsOf(
      defineApp({
        buckets: { app: { records: { [prefix]: kind } } },
        roles: { member: [`write:app/${prefix}`] },
      }).configuration(),
    );
  const problemsOf = (before: Item[], after: Item[], prune = false): string[] =>
    breakingChanges(planOf(after, before, prune)).map(({ problem }) => problem);

  test.each([
    [map({ done: flag() }), map({ done: z.boolean().default(false) }), "field done changes from a flag to a register"],
    [setOf(z.string()), z.array(z.string()), "record changes from a set to a register"],
    [counter(), counter({ min: 0 }), "record changes from a counter to a bounded counter"],
  ])("breaks old devices if a kind changes, although the JSON stays the same (%#)", (old, next, problem) => {
    expect(problemsOf(itemsWith("a/", old), itemsWith("a/", next))).toEqual([expect.stringContaining(problem)]);
  });

  test.each([false, true])("breaks old devices if a prefix is renamed (prune: %s)", (prune) => {
    expect(problemsOf(itemsWith("stock/", counter()), itemsWith("part/", counter()), prune)).toEqual([
      expect.stringContaining("loses its rights to app/stock/"),
    ]);
  });

  test("counts a right to the one key `stock` as none to the prefix `stock/`", () => {
    const withRights = (prefix: string, ...member: string[]): Item[] =>
      itemsOf({
        ...defineApp({ buckets: { app: { records: { [prefix]: counter() } } } }).configuration(),
        roles: { member },
      });
    const after = withRights("part/", "write:app/part/", "read:app/stock");
    expect(problemsOf(withRights("stock/", "write:app/stock/"), after)).toEqual([
      expect.stringContaining("loses its rights to app/stock/"),
    ]);
    expect(problemsOf(withRights("stock/", "read:app/stock"), withRights("part/", "write:app/part/"))).toEqual([]);
  });
});

describe("in a dev cluster", () => {
  const login = { url: "https://login.example/", audiences: ["app"], roles: ["member"] };
  const inDev = (issuers: object): ReturnType<typeof devItemsOf> =>
    devItemsOf(
      itemsOf({ roles: { member: ["read"], staff: ["write"] }, issuers }),
      "http://127.0.0.1:7010",
      stateAt(LEVEL_KNOWN),
    );

  test("the trial issuer stands in for all issuers, with a warning if they differ", () => {
    const { items, warnings } = inDev({
      login,
      office: { ...login, url: "https://office.example/", roles: ["staff"], rolesClaim: "groups" },
    });
    expect(ofKind(items, "issuer")).toMatchObject([
      { name: "trial", value: { roles: ["member", "staff"], rolesClaim: "groups" } },
    ]);
    expect([warnings, inDev({ login }).warnings]).toMatchObject([
      [{ problem: expect.stringContaining("claim groups") }],
      [],
    ]);
  });

  test("roles without an issuer get a warning", () => {
    expect(inDev({}).warnings).toMatchObject([{ problem: expect.stringContaining("no issuer is declared") }]);
  });

  test("the mistakes of the declared issuers are found", () => {
    expect(() => inDev({ login: { ...login, roles: ["membr"] } })).toThrow(
      "issuers.login.roles[0]: there is no role membr",
    );
    expect(() => inDev({ login, again: login })).toThrow("issuers.again: issuer login has this URL");
    expect(() => inDev({ login: { ...login, roles: [..."abcdefghi"] } })).toThrow("issuers.login.roles: Too big");
  });
});
