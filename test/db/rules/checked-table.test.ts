import { expect, test } from "vitest";
import type { Json } from "../../api/http/harness.ts";
import { joinFollower } from "../../sim/followers.ts";
import { setHome } from "../../sim/homes.ts";
import { type Client, LINES, linesOf, PATCH, said, type Team, verdictOf, withTeam } from "./team.ts";

// Callers × writes × schemas × ways in. Ada makes each write on a record of its own, and a refusal must leave that record as it was.

type Fields = Readonly<Record<string, string | number>>;

const OWN = { title: "old", author: "ada" };
const BOBS = { title: "old", author: "bob" };

/** The record before and after each write. */
const WRITES: Readonly<Record<string, readonly [Fields | null, Fields | null]>> = {
  create: [null, OWN],
  "create as bob": [null, BOBS],
  "create invalid": [null, { ...OWN, title: 7 }],
  edit: [BOBS, { ...BOBS, title: "new" }],
  "edit invalid": [BOBS, { ...BOBS, title: 7 }],
  approve: [BOBS, { ...BOBS, approvedBy: "ada" }],
  "approve as eve": [BOBS, { ...BOBS, approvedBy: "eve" }],
  "drop eve's approval": [{ ...BOBS, approvedBy: "eve" }, BOBS],
  "take over": [BOBS, OWN],
  "delete own": [OWN, null],
  "delete bob's": [BOBS, null],
};

/** By default each caller but the member makes only one of so many writes. RULES_TABLE_EVERY=1 tries all 1,296 cases. */
const EVERY = Number(process.env.RULES_TABLE_EVERY ?? 5);

const SCHEMA = { type: "object", required: ["title", "author"], properties: { title: { type: "string" } } };

const [AUTHOR, APPROVER] = ["422 forbidden-field author", "422 forbidden-field approvedBy"];

interface Caller {
  /** The part of each rule before its keys. Null: the caller may do everything. */
  readonly rules: readonly string[] | null;
  /** The answers to the writes that the rules refuse: by the write's name, or else by its verb. */
  readonly refused: Readonly<Record<string, string>>;
  /** The answer to any other update that writes all fields of a map anew, Bob's `author` too. */
  readonly rewrite?: string;
}

const CALLERS: Readonly<Record<string, Caller>> = {
  administrator: { rules: null, refused: {} },
  writer: { rules: ["write"], refused: {} },
  reader: { rules: ["read"], refused: { create: "403 write", update: "403 write", delete: "403 write" } },
  creator: { rules: ["create"], refused: { update: "403 update", delete: "403 delete" } },
  editor: { rules: ["update"], refused: { create: "403 create", delete: "403 delete" } },
  cleaner: { rules: ["delete"], refused: { create: "403 create", update: "403 update" } },
  member: {
    rules: ["create(author={sub})", "update(approvedBy={sub},author=unchanged)", "delete(author={sub})"],
    refused: {
      "create as bob": AUTHOR,
      "approve as eve": APPROVER,
      "drop eve's approval": APPROVER,
      "take over": AUTHOR,
      "delete bob's": AUTHOR,
    },
    rewrite: AUTHOR,
  },
  signer: {
    rules: ["write(author={sub})"],
    refused: { "create as bob": AUTHOR, "take over": AUTHOR, "delete bob's": AUTHOR },
    rewrite: AUTHOR,
  },
};

interface Step {
  readonly bucket: string;
  readonly key: string;
  readonly before: Fields | null;
  readonly after: Fields | null;
}

interface Way {
  /** How the record is stored. */
  readonly type: "register" | "map";
  readonly verbs: readonly string[];
  /** The record begins with a conflict in its title. */
  readonly settles?: true;
  write(client: Client, step: Step): Promise<string>;
}

const ALL = ["create", "update", "delete"];
const pathOf = ({ bucket, key }: Step): string => `${bucket}/${key}`;

function patchOf({ before, after }: Step): Json {
  const names = Object.keys({ ...before, ...after }).filter((name) => before?.[name] !== after?.[name]);
  return Object.fromEntries(names.map((name) => [name, after?.[name] ?? null]));
}

function opsOf(step: Step): object[] {
  return Object.entries(patchOf(step)).map(([field, value]) =>
    value === null ? { op: "removeField", field } : { op: "update", field, ops: [{ op: "assign", value }] },
  );
}

function itemOf(step: Step, action: "put" | "ops"): object {
  const { bucket, key, after } = step;
  if (!after) return { bucket, key, action: "delete" };
  return { bucket, key, action, ...(action === "put" ? { value: after } : { ops: opsOf(step) }) };
}

async function imported(client: Client, line: object): Promise<string> {
  const { status, json } = await client("POST /v1/import", linesOf([line]), LINES);
  if (status >= 300) return verdictOf(json);
  if (json.written === 1) return "ok";
  // The answer of an import has only the slug and the detail of each problem.
  const [{ slug: type, detail }] = json.errors;
  const name = /right to (\w+)|\b(author|approvedBy|title)\b/.exec(detail)?.slice(1).join("");
  return type === "forbidden" ? `403 ${name}` : `422 ${type} ${name}`;
}

const WAYS: Readonly<Record<string, Way>> = {
  put: {
    type: "register",
    verbs: ALL,
    write: (client, step) =>
      said(client(`${step.after ? "PUT" : "DELETE"} /v1/kv/${pathOf(step)}`, step.after ?? undefined)),
  },
  patch: {
    type: "map",
    verbs: ALL,
    write: (client, step) => said(client(`PATCH /v1/kv/${pathOf(step)}`, patchOf(step), PATCH)),
  },
  ops: {
    type: "map",
    verbs: ALL,
    write: (client, step) => said(client(`POST /v1/ops/${pathOf(step)}`, { ops: opsOf(step) })),
  },
  batch: {
    type: "register",
    verbs: ALL,
    async write(client, step) {
      const { json } = await client("POST /v1/batch", { items: [itemOf(step, "put")] });
      return verdictOf(json.results ? json.results[0].problem : json);
    },
  },
  atomic: {
    type: "map",
    verbs: ALL,
    write: (client, step) => said(client("POST /v1/batch?atomic", { items: [itemOf(step, "ops")] })),
  },
  seen: {
    type: "map",
    verbs: ALL,
    async write(client, step) {
      const { json } = await client(`POST /v1/batch`, {
        items: [{ action: "get", bucket: step.bucket, key: step.key }],
      });
      const item = { ...itemOf(step, "ops"), context: json.results[0].context };
      return said(client("POST /v1/batch?atomic", { seen: "", items: [item] }));
    },
  },
  import: {
    type: "map",
    verbs: ["create", "update"],
    write: (client, { bucket, key, after }) => imported(client, { bucket, key, type: "map", value: after }),
  },
  settle: {
    type: "register",
    verbs: ["update"],
    settles: true,
    async write(client, step) {
      const { conflict } = (await client(`GET /v1/explain/${pathOf(step)}`)).json;
      // Whoever may not update a record lacks the right to resolve its conflicts.
      const verdict = await said(client(`POST /v1/conflicts/${conflict}/resolve`, { value: step.after }));
      return verdict === "403 resolve" ? "403" : verdict;
    },
  },
};

interface Case extends Step {
  readonly way: Way;
  readonly wanted: string;
}

/** @param every only each of so many cases is tried */
function casesOf(name: string, bucket: string, every: number, first = 0): Case[] {
  const { refused, rewrite } = CALLERS[name] as Caller;
  const cases = ["free", "strict"].flatMap((schema) =>
    Object.entries(WAYS).flatMap(([wayName, way]) =>
      Object.entries(WRITES).flatMap(([write, [before, after]]): Case[] => {
        const verb = before ? (after ? "update" : "delete") : "create";
        const isInvalid = schema === "strict" && write.endsWith("invalid");
        const refusal = refused[write] ?? refused[verb] ?? (wayName === "import" && before ? rewrite : undefined);
        const verdict = refusal ?? (isInvalid ? "422 invalid-record title" : "ok");
        const wanted = way.settles && verdict.startsWith("403") ? "403" : verdict;
        const key = `${schema}/red/${name}.${wayName}.${write.replaceAll(/\W/g, "-")}`;
        return way.verbs.includes(verb) ? [{ bucket, key, before, after, way, wanted }] : [];
      }),
    ),
  );
  return cases.filter((_, at) => (at + first) % every === 0);
}

async function tryAll(team: Team, name: string, node: string, cases: readonly Case[]): Promise<void> {
  const { rules } = CALLERS[name] as Caller;
  const bucket = cases[0]?.bucket;
  if (rules)
    await team.allow(
      rules.flatMap((rule) => ["free", "strict"].map((at) => `${rule}:${bucket}/${at}/{groups}/`)).join(" "),
    );
  await team.import(
    ...cases.flatMap(({ key, before, way }) => {
      const siblings = way.settles && { siblings: [{ value: { ...before, title: "other" } }] };
      return before ? [{ bucket, key, type: way.type, value: before, ...siblings }] : [];
    }),
  );
  await team.c.kernel.sleep(1_000);
  const client = rules ? team.person("ada", node) : team.at(node);
  const verdicts: Record<string, string> = {};
  for (const one of cases) verdicts[one.key] = await one.way.write(client, one);
  expect(verdicts).toEqual(Object.fromEntries(cases.map(({ key, wanted }) => [key, wanted])));
  const stored: Record<string, unknown> = {};
  for (const schema of ["free", "strict"]) {
    const prefix = `${schema}/red/${name}.`;
    const lines: string = await team.must(`GET /v1/export?bucket=${bucket}&prefix=${prefix}`);
    for (const line of lines.split("\n").filter(Boolean)) stored[JSON.parse(line).key] = JSON.parse(line).value;
  }
  const left = cases.map(({ key, before, after, wanted }) => [key, wanted === "ok" ? after : before]);
  expect(stored).toEqual(Object.fromEntries(left.filter(([, value]) => value)));
}

test("each way in gives each caller the answers that its rules and the schema demand", () =>
  withTeam(async (team) => {
    await team.must("PUT /v1/schemas/app?prefix=strict/", SCHEMA);
    for (const [at, name] of Object.keys(CALLERS).entries())
      await tryAll(team, name, "eu", casesOf(name, "app", name === "member" ? 1 : EVERY, at));
  }));

test("the rules travel to the holders of a home, and from a follower", () =>
  withTeam(async (team) => {
    await setHome(team.c, "eu", { buckets: ["homed"], regions: { eu: 1 }, shards: 2 });
    await joinFollower(team.c, { name: "edge", region: "af" });
    for (const bucket of ["app", "homed"]) await team.must(`PUT /v1/schemas/${bucket}?prefix=strict/`, SCHEMA);
    await team.c.kernel.sleep(5_000);
    for (const name of ["creator", "member"]) {
      await tryAll(team, name, "us", casesOf(name, "homed", EVERY));
      await tryAll(team, name, "edge", casesOf(name, "app", EVERY, 1));
    }
  }));
