import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { grantOf } from "../../client/app/grants.ts";
import { type WrittenGrant as Grant, grantText } from "../../security/auth/grant-text.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { refuseTogether } from "../framework/exclusive-options.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { rightWarnings } from "../framework/pattern-warnings.ts";
import { schemaOfKeys } from "../framework/schema-fields.ts";
import { textIfThere } from "../framework/text-file.ts";
import type { Output } from "../output/output.ts";
import { writeHeaders } from "../records/write-options.ts";
import { idleConditions } from "./idle-conditions.ts";

// `starling role`: edits roles, and runs their rules against test cases, so that a mistake is caught before it takes effect.

/** `starling role`: manages the roles, which say what clients may do. */
export function roleCommand(): Command {
  return new Command("role")
    .description("roles: what clients may do")
    .addCommand(listCommand())
    .addCommand(setCommand())
    .addCommand(tryCommand())
    .addCommand(historyCommand())
    .addCommand(revertCommand())
    .addCommand(removeCommand());
}

function listCommand(): Command {
  const command = new Command("ls")
    .description("list the roles and their rights")
    .action(async (_options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get("/v1/roles");
      out.result(response, () =>
        out.table(
          ["role", "built in", "rights"],
          response.roles.map(({ role, builtIn, grants }) => [
            role,
            builtIn ? "yes" : "",
            grants.map(grantText).join(" "),
          ]),
        ),
      );
    });
  return withExamples(command, ["all of them", "role ls"]);
}

const pathOf = (role: string): `/v1/roles/${string}` => `/v1/roles/${encodeURIComponent(role)}`;

interface SetOptions {
  readonly ifVersion?: string;
  readonly reason?: string;
  readonly dryRun?: boolean;
  readonly expect?: string;
  readonly asWritten?: boolean;
}

function withSetOptions(command: Command): Command {
  return command
    .option(
      "--expect <file>",
      "refuse the change unless these test cases pass; a line is `ada write shop/cart/bob/x deny`",
    )
    .option("--as-written", "accept new rights that look like mistakes, such as a * in a key pattern")
    .option("--dry-run", "only print what would change")
    .option("--reason <text>", "the reason for the change, which is stored with it");
}

function setCommand(): Command {
  const command = withSetOptions(new Command("set"))
    .description("create or change a role; this changes the rights of every client that has the role")
    .argument("<role>", "its name")
    .argument(
      "<rights...>",
      "read, write, resolve, policy, operate or admin; `write:shop` applies only to the bucket shop, `write:shop*` to all buckets whose names begin with shop, `write:shop/cart/{sub}/` to the caller's own keys in bucket shop; on keys also create, update and delete, and conditions on fields as in `update(author=unchanged):shop/review/`",
    )
    .option("--if-version <version>", "only if the role still has this version (0: the role doesn't exist)")
    .action((role: string, rights: readonly string[], options: SetOptions, self: Command) =>
      setRole(contextOf(self), role, rights.map(grantOf), options),
    );
  return withExamples(
    command,
    ["read everything, write to the bucket shop", "role set till read write:shop"],
    ["write to shop, shop-eu and shoppers", "role set till 'write:shop*'"],
    ["each user has a cart", "role set customer read:shop/product/ 'write:shop/cart/{sub}/'"],
    [
      "users can write reviews only in their own name",
      "role set reviewer 'create(author={sub}):shop/review/' 'delete(author={sub}):shop/review/'",
    ],
    ["test without applying", "role set customer 'write:shop/cart/{sub}/' --expect cases.txt --dry-run"],
  );
}

async function setRole(
  { out, client }: Context,
  role: string,
  grants: readonly Grant[],
  options: SetOptions,
): Promise<void> {
  const { ifVersion, reason, dryRun, expect } = options;
  const cases = expect === undefined ? undefined : readCases(expect);
  if (!options.asWritten) await refuseLikelyMistakes(client, role, grants);
  // The PUT checks the cases too, but only a trial reports why they fail.
  if (cases) await requireCasesPass({ out, client }, role, { grants, cases });
  const headers = {
    ...writeHeaders({ ...(reason !== undefined && { reason }) }),
    ...(ifVersion !== undefined && { "if-match": `"${ifVersion}"` }),
  };
  const path = `${pathOf(role)}${dryRun ? "?dryRun" : ""}` as const;
  const response = await client.json("PUT", path, { grants, cases }, { headers });
  if (!dryRun && response.removed?.length)
    out.note(`these rights replace the earlier ones, so ${role} has lost ${response.removed.join(", ")}`);
  out.result(response, () => {
    if (cases) out.line(`all ${cases.length} cases hold`);
    if (!dryRun) return out.line(`${role} may ${grants.map(grantText).join(", ")} (version ${response.version})`);
    const list = (rights: readonly string[] = []): string => rights.join(", ") || "nothing";
    out.line(`${role} would gain ${list(response.added)} and lose ${list(response.removed)}; it stays as it is`);
  });
}

/** Refuses rights that probably give or protect something else than their author means, unless the role has that flaw already. */
async function refuseLikelyMistakes(client: Context["client"], role: string, grants: readonly Grant[]): Promise<void> {
  const mistakesIn = async (rights: readonly Grant[]): Promise<string[]> => [
    ...rights.flatMap(rightWarnings),
    ...(await idleConditions((bucket, start) => schemaOfKeys(client, bucket, start), rights)),
  ];
  const found = await mistakesIn(grants);
  if (found.length === 0) return;
  const { roles } = await client.get("/v1/roles");
  const known = await mistakesIn(roles.find((row) => row.role === role)?.grants ?? []);
  const added = found.filter((mistake) => !known.includes(mistake));
  if (added.length > 0)
    throw new CliError(EXIT.usage, [...added, "nothing was changed: correct the rights, or add --as-written"]);
}

interface Trial {
  readonly grants: readonly Grant[] | undefined;
  readonly cases: readonly Case[];
}

function runTrial({ client }: Context, role: string, trial: Trial): Promise<{ readonly cases: readonly Verdict[] }> {
  return client.json("POST", `${pathOf(role)}/try`, trial);
}

async function requireCasesPass(context: Context, role: string, trial: Trial): Promise<void> {
  const failed = (await runTrial(context, role, trial)).cases.filter(({ passed }) => !passed);
  if (failed.length === 0) return;
  context.out.result({ role, failed }, () => {
    for (const verdict of failed) showVerdict(context.out, verdict);
  });
  throw new CliError(EXIT.failed, `${failed.length} of ${trial.cases.length} cases fail: role ${role} stays as it is`);
}

interface TryOptions {
  readonly as?: string;
  readonly claim?: readonly string[];
  readonly with?: readonly string[];
  readonly expect?: string;
}

function tryCommand(): Command {
  const collect = (value: string, previous: readonly string[] = []): string[] => [...previous, value];
  const command = new Command("try")
    .description("check whether a role allows an action, and show why; exit code 1 if it doesn't")
    .argument("<role>", "its name")
    .argument("[verb]", "read, write, create, update, delete, resolve, policy, operate or admin")
    .argument("[record]", "bucket/key, or a whole bucket; by default all buckets")
    .option("--as <sub>", "the caller: a user's sub claim, or the label of a token")
    .option("--claim <name=value>", "another claim; repeat a name to make a list", collect)
    .option("--with <right>", "try this right instead of the role's own; can be repeated", collect)
    .option("--expect <file>", "try these cases instead of one; a line is `ada write shop/cart/bob/x deny`")
    .action(
      async (
        role: string,
        verb: string | undefined,
        record: string | undefined,
        options: TryOptions,
        self: Command,
      ) => {
        const context = contextOf(self);
        const { as, claim = [], expect } = options;
        const grants = options.with?.map(grantOf);
        if (verb === undefined && expect !== undefined) {
          const cases = readCases(expect);
          await requireCasesPass(context, role, { grants, cases });
          return context.out.result({ role, failed: [] }, () => context.out.line(`all ${cases.length} cases hold`));
        }
        if (verb === undefined || expect !== undefined)
          throw new CliError(EXIT.usage, "name a verb and a record, or a file of cases with --expect");
        const testCase = { ...(as !== undefined && { as }), claims: claimsOf(claim), verb, record: record ?? "" };
        for (const verdict of (await runTrial(context, role, { grants, cases: [testCase] })).cases) {
          context.out.result(verdict, () => showVerdict(context.out, verdict));
          if (verdict.decision === "deny") throw new CliError(EXIT.failed, `no right of ${role} allows it`);
        }
      },
    );
  refuseTogether(command, ["as", "claim"], ["expect"]);
  return withExamples(
    command,
    ["another user's cart", "role try customer --as ada write shop/cart/bob/x"],
    [
      "a rule that is not set yet",
      "role try customer --with 'read:shop/team/{groups}/' --claim groups=red read shop/team/red/plan",
    ],
  );
}

function historyCommand(): Command {
  const command = new Command("history")
    .description("list the last versions of a role: who set them, and why")
    .argument("<role>", "its name")
    .action(async (role: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      const response = await client.get(`${pathOf(role)}/history`);
      const rows = response.history.map(({ version, at, by, reason, grants }) => [
        String(version),
        at ?? "",
        by ?? "",
        reason ?? "",
        grants.map(grantText).join(" "),
      ]);
      out.result(response, () => out.table(["version", "at", "by", "reason", "rights"], rows));
    });
  return withExamples(command, ["newest first", "role history customer"]);
}

function revertCommand(): Command {
  const command = withSetOptions(new Command("revert"))
    .description("restore the rights of an earlier version of a role; this creates a new version")
    .argument("<role>", "its name")
    .argument("[version]", "default: the version before the current one")
    .action(async (role: string, wanted: string | undefined, options: SetOptions, self: Command) => {
      const context = contextOf(self);
      const [current, ...past] = (await context.client.get(`${pathOf(role)}/history`)).history;
      const old = past.find(({ version }) => wanted === undefined || String(version) === wanted);
      if (!current || !old)
        throw new CliError(
          EXIT.notFound,
          `no such earlier version of ${role} is kept: see \`starling role history ${role}\``,
        );
      const ifVersion = String(current.version);
      await setRole(context, role, old.grants, { reason: `back to version ${old.version}`, ...options, ifVersion });
    });
  return withExamples(command, ["undo the last change", "role revert customer"]);
}

function removeCommand(): Command {
  const command = new Command("rm")
    .description("remove a role that no token has")
    .argument("<role>", "its name")
    .action(async (role: string, _options, self: Command) => {
      const { out, client } = contextOf(self);
      await client.send("DELETE", pathOf(role));
      out.result({ role, removed: true }, () => out.line(`there is no role ${role} any more`));
    });
  return withExamples(command, ["by its name", "role rm till"]);
}

interface Case {
  readonly as?: string;
  readonly claims: Readonly<Record<string, string | readonly string[]>>;
  readonly verb: string;
  readonly record: string;
  readonly expect?: string;
}

type Verdict = ResponseOf<"POST /v1/roles/{id}/try">["cases"][number];

/** Parses `name=value` words. A repeated name makes a list. */
function claimsOf(words: readonly string[], where = "--claim"): Case["claims"] {
  const claims = new Map<string, string[]>();
  for (const word of words) {
    const at = word.indexOf("=");
    if (at < 1) throw new CliError(EXIT.usage, `${where}: write a claim as name=value, not ${word}`);
    claims.set(word.slice(0, at), [...(claims.get(word.slice(0, at)) ?? []), word.slice(at + 1)]);
  }
  return Object.fromEntries(claims);
}

/** Reads one case per line: `who verb record allow|deny [claim=value …]`. A word with spaces must be in double quotes. */
function readCases(file: string): Case[] {
  const text = textIfThere(file);
  if (text === null) throw new CliError(EXIT.usage, `there is no file ${file}`);
  const cases = text.split("\n").flatMap((line, at): Case[] => {
    if (/^\s*(?:#|$)/.test(line)) return [];
    const words = [...line.matchAll(/"([^"]*)"|\S+/g)].map(([word, quoted]) => quoted ?? word);
    const [as = "", verb = "", record = "", expect = "", ...claims] = words;
    const where = `${file}, line ${at + 1}`;
    if (expect !== "allow" && expect !== "deny")
      throw new CliError(EXIT.usage, `${where}: write a case as in \`ada write shop/cart/bob/x deny\``);
    return [{ as, verb, record, expect, claims: claimsOf(claims, where) }];
  });
  if (cases.length === 0) throw new CliError(EXIT.usage, `${file} has no case`);
  return cases;
}

function showVerdict(out: Output, { as = "a caller", verb, record, decision, passed, rights }: Verdict): void {
  const summary = `${as} ${decision === "allow" ? "may" : "may not"} ${verb} ${record}`.trimEnd();
  out.line(passed === false ? `failed: ${summary}` : summary);
  for (const { right, allows, why } of rights) out.line(`  ${allows ? "yes" : "no "}  ${right}: ${why}`);
}
