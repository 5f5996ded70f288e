import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { lineOf, whenChecked } from "../../../src/cli/framework/name-checks.ts";
import { makeProgram, type ProgramParts } from "../../../src/cli/program.ts";
import { MAIN } from "../cluster.ts";
import { type Ended, starlingWith } from "../command.ts";
import { makeHome } from "../homes-kit.ts";
import { credentialsFor } from "../secured.ts";
import { cluster } from "./node.ts";

// Commands that name a bucket, a region or a home that doesn't exist.

type Command = ReturnType<typeof makeProgram>;

const starling = (line: string): Promise<Ended> =>
  starlingWith({ STARLING_NODE: cluster.node("eu").url }, line.split(" "), 60_000);

beforeAll(async () => {
  await makeHome(cluster, "eu", { regions: { eu: 1 }, buckets: ["eu-"], shards: 1 });
  for (const bucket of ["shop", "eu-shop"]) await starling(`kv put ${bucket} k v`);
  await starling("doc put shop d text");
});

const BUCKET = /there is no bucket (?:eu-)?shpo/;
const REGION = /(?:no|in) region "?(?:ue|EU)"?; (?:the regions|there) are eu/;
const HOME = /there is no home ue/;

/** Each line with its exit code. Those that make the bucket have a name of their own. */
const CASES: readonly (readonly [line: string, code: number, said: RegExp])[] = [
  ...(
    [
      "kv ls shpo",
      "kv ls eu-shpo",
      "export shpo",
      "explain shpo k",
      "kv ttl shpo",
      "bucket ls shpo",
      "kv del shpo k",
      "kv del shpo --prefix a",
      "kv del shpo --all --dry-run",
      "kv reset shpo k",
      "kv disable shpo k",
      "kv remove shpo k a",
      "kv clear shpo k",
      "kv remove-field shpo k f",
      "policy get shpo",
      "policy set shpo lww",
      "policy simulate shpo lww",
      "policy history shpo",
      "conflicts ls --bucket shpo",
      "conflicts summary --bucket shpo",
      "conflicts resolve --all --bucket shpo --take shown",
      "table set shpo --column a:text",
      "table set t --bucket shpo --column a:text",
      "bucket set shpo2 --ttl 1h",
      "history shpo k",
      "hold give-back shpo k",
    ] as const
  ).map((line) => [line, 0, BUCKET] as const),
  ...[
    "kv get shpo k",
    "kv expire shpo k --ttl 1m",
    "doc get shpo k",
    "doc history shpo k",
    "doc undo shpo k --author a --from 2026-01-01T00:00:00Z",
    "bucket list shpo",
    "bucket drop shpo --dry-run",
    "bucket drop shpo --confirm shpo",
    "move start shpo3 --to eu",
    "move start shpo3 --to eu --dry-run",
    "move status shpo",
    "move pause shpo",
    "move resume shpo",
    "move cancel shpo",
  ].map((line) => [line, 3, BUCKET] as const),
  ["kv take shpo k", 4, BUCKET],
  ["kv give-back shpo k", 4, BUCKET],
  ["hold take shpo k --as holds/1 --ttl 1m", 4, BUCKET],
  ["hold keep shpo k", 4, BUCKET],
  ["bucket destroy-key shpo --confirm shpo", 4, BUCKET],
  ["bucket encrypt shpo", 4, BUCKET],
  ["bucket rewrap shpo", 1, BUCKET],
  ["policy set shop region-order --regions eu,ue", 0, REGION],
  ["policy simulate shop region-order --regions ue", 0, REGION],
  ["conflicts ls --region ue", 0, REGION],
  ["conflicts resolve --all --bucket eu-shop --take ue", 0, REGION],
  ["doc history shop d --region ue", 0, REGION],
  ["token create --join --region ue", 0, REGION],
  ["home set x --regions ue=1", 4, REGION],
  ["home set x --regions EU=1 --dry-run", 4, REGION],
  ["dev cut ue", 4, REGION],
  ["limits set ada --writes 1/s", 0, /no role and no token ada.*ISSUER:ada/],
  ["limits set shpo:ada --writes 1/s", 0, /there is no issuer shpo/],
  ["home ls ue", 3, HOME],
  ["home rm ue", 3, HOME],
  ["move start shop --to ue", 3, HOME],
];

test.each(CASES)("`%s` says that there is none, and ends with %i", async (line, code, said) => {
  expect(await starling(line)).toMatchObject({ code, stderr: expect.stringMatching(said) });
});

test("`doc watch` says that there is no bucket before it waits", async () => {
  const child = spawn(process.execPath, [MAIN, "doc", "watch", "shpo", "k"], {
    env: { ...process.env, ...credentialsFor(cluster.node("eu").url), STARLING_NODE: cluster.node("eu").url },
  });
  onTestFinished(() => void child.kill());
  expect(String(await once(child.stderr, "data"))).toMatch(BUCKET);
});

test("names that exist get no note", async () => {
  for (const line of ["kv ls shop --prefix z", "kv ls eu-shop", "policy set shop region-order --regions eu"])
    expect(await starling(line)).toMatchObject({ code: 0, stderr: "" });
  await starling("issuer set shop --url http://127.0.0.1:1 --audience starling --role reader");
  for (const who of ["reader", "shop:ada", "shop:*", "shop#jrgen#hash"])
    expect(await starling(`limits set ${who} --reads 9999/s`)).toMatchObject({ code: 0, stderr: "" });
  expect((await starling("kv get shop other")).stderr).not.toContain("no bucket");
});

test("each command that names a bucket, a region or a home says when it looks them up, and has a case here", () => {
  const all = (command: Command): Command[] => [command, ...command.commands.flatMap(all)];
  const namesOf = ({ registeredArguments, options }: Command): string[] =>
    [...registeredArguments, ...options].map((one) => one.name());
  const naming = all(makeProgram({ version: "" } as ProgramParts)).filter((command) =>
    namesOf(command).some((name) => /^(?:bucket|regions?|home)$/.test(name)),
  );
  const isCovered = (command: Command): boolean =>
    whenChecked(command) === "never" ||
    lineOf(command) === "doc watch" ||
    (whenChecked(command) !== undefined && CASES.some(([line]) => line.startsWith(`${lineOf(command)} `)));
  expect(naming.filter((command) => !isCovered(command)).map(lineOf)).toEqual([]);
});

test("without a terminal, a command that takes data out of its region says so, and needs --yes", async () => {
  const leaves = "will be stored in every region, and no longer only in eu";
  const told = expect.stringContaining(leaves);
  expect(await starling("move eu-shop --to everywhere --dry-run")).toMatchObject({ code: 0, stdout: told });
  expect(await starling("move eu-shop --to everywhere")).toMatchObject({ code: 2, stderr: told });
  expect(await starling("move eu-shop --to everywhere --yes")).toMatchObject({ code: 0, stderr: told });
  expect(await starling("home set eu --buckets x --dry-run")).toMatchObject({ code: 0, stdout: told });
  expect(await starling("home rm eu --dry-run")).toMatchObject({ code: 0, stdout: told });
  expect(await starling("home rm eu --yes")).toMatchObject({ code: 0, stdout: "home eu is removed\n", stderr: told });
});

test("an empty file doesn't become a text", async () => {
  const file = join(cluster.dir, "access.yaml");
  writeFileSync(file, " \n");
  const ended = await starling(`config text set access ${file}`);
  expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining("access.yaml is empty") });
});
