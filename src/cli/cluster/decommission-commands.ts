import { setTimeout as sleep } from "node:timers/promises";
import { Command } from "commander";
import type { ResponseOf, TrialOf } from "../../api/http/response-types.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { refuseTogether } from "../framework/exclusive-options.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { orPartial } from "../output/unfinished.ts";
import { writeHeaders } from "../records/write-options.ts";

// The commands that take a member out of the cluster: `drain`, `decommission`, `leave` and `remove`.

type DryRun = Omit<TrialOf<"POST /cluster/nodes/{id}/drain">, "outcome">;

type Operation = ResponseOf<"GET /v1/operations/{id}">;

interface DepartureOptions {
  readonly cluster?: string;
  readonly cancel?: boolean;
  readonly wait?: boolean;
  readonly timeout: string;
  readonly dryRun?: boolean;
  readonly reason?: string;
}

const POLL_MS = 500;

// Each of these commands also exists under `starling cluster`. `line` is the command as it was typed.

export function drainCommand(line: string): Command {
  const command = withDepartureOptions(new Command("drain"))
    .description("let a member leave, after it has handed over the data that only it has")
    .option("--cancel", "keep the node in the cluster (also stops a decommission)")
    .action(async (node: string, options: DepartureOptions, self: Command) => {
      const context = contextOf(self);
      if (options.cancel) await cancel(context, node, options);
      else await depart(context, node, "drain", options);
    });
  refuseTogether(command, ["dryRun"], ["cancel"]);
  return withExamples(
    command,
    ["check for obstacles", `${line} us-1 --dry-run`],
    ["and wait until it is gone", `${line} us-1 --wait`],
    ["cancel the drain", `${line} us-1 --cancel`],
  );
}

export function decommissionCommand(line: string): Command {
  const command = withDepartureOptions(new Command("decommission"))
    .description("let a member hand over its data, and remove it permanently; `drain --cancel` stops this")
    .requiredOption("--cluster <name>", "the cluster's name, to make sure that you change the right cluster")
    .action(async (node: string, options: DepartureOptions, self: Command) =>
      depart(contextOf(self), node, "decommission", options),
    );
  return withExamples(command, ["and wait until it is gone", `${line} us-1 --cluster birds --wait`]);
}

export function leaveCommand(): Command {
  const command = new Command("leave")
    .description("let a member hand over its data and leave; a member without data leaves at once")
    .argument("<node>", "a member's id")
    .requiredOption("--cluster <name>", "the cluster's name, to make sure that you change the right cluster")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action((node: string, options: LeaveOptions, self: Command) => beginToLeave(contextOf(self), node, options));
  return withExamples(command, ["the node us-1", "leave us-1 --cluster birds"]);
}

type LeaveOptions = { readonly cluster: string; readonly reason?: string };

export async function beginToLeave({ out, client }: Context, node: string, options: LeaveOptions): Promise<void> {
  const headers = writeHeaders(options);
  const request = { node, cluster: options.cluster };
  const response = await client.json("POST", "/cluster/leave", request, { headers });
  out.result(response, () =>
    out.line(
      response.state === "left"
        ? `${node} left (version ${response.version})`
        : handoverText(node, response.version, client.url),
    ),
  );
}

export function removeCommand(line: string): Command {
  const command = new Command("remove")
    .description("remove a member that will not come back; prints which data may be lost with it")
    .argument("<node>", "a member's id")
    .requiredOption("--cluster <name>", "the cluster's name, to make sure that you change the right cluster")
    .option("--dry-run", "only print the reasons against it, and which data may be lost")
    .option("--even-alive", "remove the member even if gossip reports it as alive")
    .option("--reason <text>", "the reason for the change, which is stored with it")
    .action(async (node: string, options: DepartureOptions & { evenAlive?: boolean }, self: Command) => {
      const { out, client } = contextOf(self);
      const { cluster } = options;
      const base = `${pathOf(node)}/remove` as const;
      const path = options.dryRun
        ? (`${base}?dryRun${options.evenAlive ? "&evenAlive" : ""}` as const)
        : (`${base}?${options.evenAlive ? "evenAlive" : ""}` as const);
      const response = await client.json("POST", path, { cluster }, { headers: writeHeaders(options) });
      out.result(response, () => {
        if (!("dryRun" in response)) out.line(`${node} is removed (version ${response.version})`);
        else printDryRun({ out, client }, node, response);
        out.line(response.mayBeLost.sentence);
      });
      if ("dryRun" in response) mustBePossible(node, response);
    });
  return withExamples(
    command,
    ["what would be lost", `${line} us-1 --cluster birds --dry-run`],
    ["a machine that burned", `${line} us-1 --cluster birds --reason "fire"`],
  );
}

// ---- shared by these commands

function withDepartureOptions(command: Command): Command {
  return command
    .argument("<node>", "a member's id")
    .option("--dry-run", "only print the reasons against it; exit code 1 if there are any")
    .option("--wait", "wait until the node has left")
    .option("--timeout <duration>", "how long to wait", "10m")
    .option("--reason <text>", "the reason for the change, which is stored with it");
}

async function depart(
  context: Context,
  node: string,
  mode: "drain" | "decommission",
  options: DepartureOptions,
): Promise<void> {
  const { out, client } = context;
  const { cluster, dryRun, wait } = options;
  const timeoutMs = parseDurationMs(options.timeout);
  const headers = writeHeaders(options);
  const request = { ...(cluster !== undefined && { cluster }) };
  const path = `${pathOf(node)}/${mode}` as const;
  if (dryRun) {
    const response = await client.json("POST", `${path}?dryRun`, request, { headers });
    out.result(response, () => {
      printDryRun(context, node, response);
      out.line(response.outcome);
    });
    return mustBePossible(node, response);
  }
  const started = await client.json("POST", path, request, { headers });
  const ended = wait ? await orPartial(out, started, waitUntilGone(context, node, started, timeoutMs)) : started;
  out.result(ended, () =>
    out.line(
      wait
        ? `${node} has handed over its data and is no longer a member`
        : handoverText(node, started.version, client.url),
    ),
  );
}

async function cancel({ out, client }: Context, node: string, options: DepartureOptions): Promise<void> {
  const headers = writeHeaders(options);
  const response = await client.json("DELETE", `${pathOf(node)}/drain`, undefined, {
    headers,
  });
  out.result(response, () => out.line(`${node} stays: it is ${response.state} (version ${response.version})`));
}

function pathOf(node: string): `/cluster/nodes/${string}` {
  return `/cluster/nodes/${encodeURIComponent(node)}`;
}

function handoverText(node: string, version: number, url: string): string {
  return `${node} hands over its data, and then leaves (version ${version}): GET ${url}/v1/operations/drain-${node}`;
}

export async function waitUntilGone(
  { client }: Context,
  node: string,
  started: Operation,
  timeoutMs: number,
): Promise<Operation> {
  const endMs = performance.now() + timeoutMs;
  for (let operation = started; ;) {
    if (operation.state === "done") return operation;
    if (operation.state === "failed")
      throw new CliError(EXIT.failed, operation.problems?.join("; ") ?? `${node} could not hand over its data`);
    if (performance.now() > endMs)
      throw new CliError(
        EXIT.failed,
        `${node} has not handed over yet. It continues; \`starling drain ${node} --cancel\` stops it`,
      );
    await sleep(POLL_MS);
    try {
      operation = await client.get(`/v1/operations/${encodeURIComponent(`drain-${node}`)}`);
    } catch (error) {
      throw error instanceof CliError ? explainPollError(error, node) : error;
    }
  }
}

function explainPollError(error: CliError, node: string): CliError {
  if (error.exitCode === EXIT.notFound) return new CliError(EXIT.failed, `${node} stays: somebody cancelled its drain`);
  if (error.exitCode !== EXIT.unreachable) return error;
  return new CliError(
    error.exitCode,
    `${error.message}. If you connected to ${node} itself, it may have left by now: choose another member with --node`,
  );
}

function printDryRun({ out }: Context, node: string, { possible, obstacles }: DryRun): void {
  if (possible) out.line(out.color.green(`${node} can leave`));
  else
    out.table(
      ["obstacle", "what to do"],
      obstacles.map(({ slug, message }) => [slug, message]),
    );
}

function mustBePossible(node: string, { possible }: DryRun): void {
  if (!possible) throw new CliError(EXIT.failed, `${node} can't leave now: see the reasons above`);
}
