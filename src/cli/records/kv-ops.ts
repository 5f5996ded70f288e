import { Command } from "commander";
import { contextOf, withExamples } from "../framework/context.ts";
import { digitsOf, exactText, parseExact, sendable } from "../framework/exact-json.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { keyPath } from "../framework/http-client.ts";
import { printWriteResult, type ValueOptions, withValueOptions, writeHeaders, writeQuery } from "./write-options.ts";

type OpJson = Readonly<Record<string, unknown>>;

/** Returns one command for each operation on counters, flags, sets and maps, and the command `ops` for any of them. */
export function kvOpsCommands(): Command[] {
  return [
    opCommand("incr", "[by]", "add a number to a counter (default: 1)", ([by]) => counted("increment", by), [
      "kv incr demo visits 3",
    ]),
    opCommand("decr", "[by]", "subtract a number from a counter (default: 1)", ([by]) => counted("decrement", by), [
      "kv decr demo visits",
    ]),
    boundCommand(),
    boundedCommand(
      "take",
      "decrement a counter with bounds (default: 1); refused if the node knows no bounds of this counter",
      "take",
      ["kv take shop tickets 2", "kv take days 2026-12-24 --field free"],
    ),
    boundedCommand(
      "give-back",
      "increment a counter with bounds, for example to give back what was taken (default: 1)",
      "giveBack",
      ["kv give-back shop tickets"],
    ),
    opCommand(
      "reset",
      "",
      "set a counter to zero; increments that the node has not received yet are kept",
      () => [{ op: "reset" }],
      ["kv reset demo visits"],
    ),
    opCommand("enable", "", "turn a flag on", () => [{ op: "enable" }], ["kv enable demo maintenance"]),
    opCommand("disable", "", "turn a flag off", () => [{ op: "disable" }], ["kv disable demo maintenance"]),
    opCommand("add", "<elements...>", "add texts to a set", (elements) => [{ op: "add", elements }], [
      "kv add demo tags red blue",
    ]),
    opCommand("remove", "<elements...>", "remove texts from a set", (elements) => [{ op: "remove", elements }], [
      "kv remove demo tags red",
    ]).hook("preAction", noteAbsent),
    opCommand("clear", "", "remove all elements of a set", () => [{ op: "clear" }], ["kv clear demo tags"]),
    opCommand(
      "set-field",
      "<field> <value>",
      "write a field of a map; a value that isn't valid JSON is stored as text",
      ([field, value]) => [{ op: "update", field, ops: [{ op: "assign", value: jsonOrText(value ?? "") }] }],
      ["kv set-field demo profile name Ada", "kv set-field demo profile age 36"],
    ).hook("preAction", noteDots),
    opCommand("remove-field", "<field>", "remove a field of a map", ([field]) => [{ op: "removeField", field }], [
      "kv remove-field demo profile age",
    ]).hook("preAction", noteDots),
    attachCommand(),
    opCommand("expire", "", "change only when a record expires, to the time in --ttl", () => [], [
      "kv expire demo session --ttl 30m",
    ]),
    opCommand(
      "ops",
      "<json>",
      "apply several operations as one change; give them as a JSON array",
      ([json]) => opsOf(json ?? ""),
      [`kv ops demo profile '[{"op":"update","field":"cart","ops":[{"op":"add","elements":["milk"]}]}]'`],
    ),
  ];
}

/** Warns about elements that aren't in the set. A member's name with a typo, or with its issuer, would silently remove nobody. */
async function noteAbsent(command: Command): Promise<void> {
  const [bucket = "", key = "", ...elements] = command.args;
  const { client, out } = contextOf(command);
  // Errors are ignored: the removal itself reports an unreachable node, and needs no permission to read.
  const set = await client.request("GET", keyPath("/v1/kv", bucket, key)).then(jsonValue, () => null);
  const absent = Array.isArray(set) ? elements.filter((element) => !set.includes(element)) : [];
  if (absent.length > 0)
    out.note(`at this node the set has no ${absent.map((element) => JSON.stringify(element)).join(", ")}`);
}

/** Warns about a field name with dots. Rules, tables and conflicts write paths with dots, but here the name is a single field. */
function noteDots(command: Command): void {
  const [, , field = ""] = command.args;
  if (field.includes("."))
    contextOf(command).out.note(
      `${JSON.stringify(field)} is the name of one field, not a path: \`starling kv ops\` changes a field inside another`,
    );
}

/** A command that changes a counter with bounds. The counter may be inside a map. */
function boundedCommand(name: string, about: string, op: string, examples: readonly string[]): Command {
  const opsFrom = ([by]: readonly string[], { field = [] }: OpOptions): readonly OpJson[] =>
    inFields(field, counted(op, by));
  return withField(opCommand(name, "[by]", about, opsFrom, examples));
}

function withField(command: Command, what = "counter"): Command {
  const collect = (name: string, names: readonly string[] = []): readonly string[] => [...names, name];
  return command.option(
    "--field <name>",
    `the field of the map that contains the ${what}; repeat this for a map inside a map`,
    collect,
  );
}

function inFields(fields: readonly string[], ops: readonly OpJson[]): readonly OpJson[] {
  return fields.reduceRight((inside, field) => [{ op: "update", field, ops: inside }], ops);
}

/** `kv bound`: creates a counter with an initial value, a minimum and a maximum. */
function boundCommand(): Command {
  const about = "create a counter with bounds, which it never leaves (default value: 0)";
  const opsFrom = ([value]: readonly string[], { field = [], min, max, sellAlone }: OpOptions): readonly OpJson[] => {
    const given = Object.entries({ value, min, max }).filter(([, text]) => text !== undefined);
    for (const [name, text] of given)
      if (!/^-?\d+$/.test(String(text))) throw new CliError(EXIT.usage, `${name} must be a whole number`);
    return inFields(field, [{ op: "bound", ...Object.fromEntries(given), ...(sellAlone && { sellAlone }) }]);
  };
  const command = opCommand("bound", "[value]", about, opsFrom, [
    "kv bound shop tickets 100 --min 0 --w all",
    "kv bound shop seats --min 0 --max 500",
    "kv bound days 2026-12-24 3 --min 0 --field free",
  ]);
  return withField(command)
    .option("--min <number>", "the counter never goes below this number")
    .option("--max <number>", "the counter never goes above this number")
    .option(
      "--sell-alone",
      "sell even without a majority of the nodes; if another node creates the counter too, the two stocks add up",
    );
}

function attachCommand(): Command {
  const command = withValueOptions(new Command("attach"))
    .description("attach a file to a record; run it again to resume an interrupted upload")
    .argument("<bucket>")
    .argument("<key>")
    .argument("<file>")
    .option("--type <type>", "the media type of the file, such as image/jpeg", "application/octet-stream");
  withField(command, "file").action(async (bucket: string, key: string, file: string) => {
    const options = command.opts<ValueOptions & OpOptions & { readonly type: string }>();
    const context = contextOf(command);
    // This module loads zod, which the other `kv` commands don't need.
    const { attachFile } = await import("./attach-file.ts");
    printWriteResult(context, await attachFile(context.client, { ...options, bucket, key, file }));
  });
  return withExamples(command, ["a photo in a map", "kv attach demo profile me.jpg --field photo --type image/jpeg"]);
}

interface OpOptions {
  readonly min?: string | undefined;
  readonly max?: string | undefined;
  readonly sellAlone?: boolean | undefined;
  readonly field?: readonly string[] | undefined;
}

function opCommand(
  name: string,
  argumentSpec: string,
  about: string,
  opsFrom: (words: readonly string[], options: OpOptions) => readonly OpJson[],
  examples: readonly string[],
): Command {
  const command = withValueOptions(new Command(name)).description(about).argument("<bucket>").argument("<key>");
  for (const argument of argumentSpec.split(" ").filter((part) => part !== "")) command.argument(argument);
  command.action(async () => {
    const [bucket = "", key = "", ...words] = command.args;
    const { out, client } = contextOf(command);
    const options = command.opts<ValueOptions & OpOptions>();
    const response = await client.request("POST", keyPath("/v1/ops", bucket, key, writeQuery(options)), {
      body: exactText({ ops: opsFrom(words, options).map(sendableOp) }),
      headers: { "content-type": "application/json", ...writeHeaders(options) },
    });
    const value: unknown = response.status === 204 ? null : await jsonValue(response);
    out.result(
      { value, type: response.headers.get("starling-type"), context: response.headers.get("starling-context") },
      () => (value === null ? out.line("(absent)") : out.jsonLine(exactText(value))),
    );
  });
  return withExamples(command, ...examples.map((line): [string, string] => [about, line]));
}

/** Returns the new value. A register that isn't JSON is returned as text. */
async function jsonValue(response: Response): Promise<unknown> {
  return jsonOrText(await response.text());
}

function counted(op: string, by: string | undefined): OpJson[] {
  if (by === undefined) return [{ op }];
  if (!/^\d+$/.test(by)) throw new CliError(EXIT.usage, "a counter can only change by a whole number");
  return [{ op, by }];
}

function jsonOrText(text: string): unknown {
  try {
    return parseExact(text);
  } catch {
    return text; // not JSON, so it is used as text
  }
}

/** Returns an operation in the form for requests, which keeps all digits of its numbers. */
function sendableOp(op: OpJson): OpJson {
  if (Array.isArray(op.ops)) return { ...op, ops: op.ops.map(sendableOp) };
  if (op.op !== "assign")
    return Object.fromEntries(Object.entries(op).map(([name, value]) => [name, digitsOf(value) ?? value]));
  const value = sendable(op.value, typeof op.contentType === "string" ? op.contentType : undefined);
  return value === op.value ? op : { op: "assign", ...(value as OpJson) };
}

function opsOf(json: string): readonly OpJson[] {
  const ops = jsonOrText(json);
  if (!Array.isArray(ops)) throw new CliError(EXIT.usage, "the operations must be a JSON array");
  return ops;
}
