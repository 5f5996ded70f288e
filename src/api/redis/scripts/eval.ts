import { sizesOf } from "../../../kernel/memory-sizes.ts";
import { fail, integerOf, keywordOf } from "../arguments.ts";
import type { Words } from "../command-reader.ts";
import type { Program, ProgramCommand } from "../programs/command.ts";
import { statusOf } from "../refusals.ts";
import { isError, type Reply, ReplyError, sizeOf, textOf } from "../replies.ts";
import type { Budget } from "./budget.ts";
import { Engine, type Host, type Outcome, type Run } from "./engine.ts";
import { mustAllowScripts, sha1Of, sourceOf } from "./source.ts";

// Runs a script at a node that has its keys. The connection's node has already replaced a known digest by its text.

/** What work outside the engine counts. With the full budget, a script can make nearly 10,000 calls, and pass them
 *  about as many arguments and bytes as a transaction may have. */
const STEPS = { run: 10_000, call: 4_000, argument: 300, argumentByte: 3, replyByte: 0.5 };
export const LOG_LINES_PER_SECOND = 10;
export const LOG_LINE_BYTES = 1_024;

type ScriptEnv = Program["local"]["env"];

export const EVAL_COMMANDS: Readonly<Record<string, ProgramCommand>> = {
  eval: command(true, (args, program) => evaluate(args, program, false)),
  eval_ro: command(false, (args, program) => evaluate(args, program, true)),
  evalsha: command(true, noScript),
  evalsha_ro: command(false, noScript),
};

function command(isWrite: boolean, run: ProgramCommand["run"]): ProgramCommand {
  // Redis finds a wrong number of keys only when the command runs, so that doesn't abort a transaction.
  const keysIn = ([, count = "", ...rest]: Words): Words =>
    /^\d+$/.test(count) && Number(count) <= rest.length ? rest.slice(0, Number(count)) : [];
  return { arity: -3, isWrite, isCallable: false, keysIn, run };
}

function countOfKeys([, count = "", ...rest]: Words): number {
  const keys = Number(integerOf(count));
  if (keys > rest.length) fail("Number of keys can't be greater than number of args");
  return keys < 0 ? fail("Number of keys can't be negative") : keys;
}

function noScript(args: Words): never {
  if (args[0]?.length === 40) countOfKeys(args);
  throw new ReplyError("NOSCRIPT No matching script. Please use EVAL.");
}

function evaluate(words: Words, program: Program, isReadOnly: boolean): Reply {
  const { env, config } = program.local;
  mustAllowScripts(config);
  const [text = "", , ...rest] = words;
  const count = countOfKeys(words);
  const { code, flags } = sourceOf(text);
  const hasNoWrites = flags?.includes("no-writes") ?? false;
  if (isReadOnly && flags && !hasNoWrites) fail("Can not execute a script with write flag using *_ro command.");
  const run = { source: code, keys: rest.slice(0, count), args: rest.slice(count), seed: program.seed() >>> 1 };
  const refusedWith = new Set<number>();
  const outcome = runInEngine(env, program.budget, run, (called) => {
    const reply = call(called, program, isReadOnly || hasNoWrites);
    if (isError(reply)) refusedWith.add(statusOf(reply));
    return reply;
  });
  const reply = replyOf(outcome, code);
  // A script may pass on the refusal of one of its calls. Any other error is its own, whatever the text looks like.
  return isError(reply) && !refusedWith.has(statusOf(reply)) ? { ...reply, isScriptText: true } : reply;
}

function replyOf(outcome: Exclude<Outcome, { kind: "syntax" }>, code: string): Reply {
  if (outcome.kind === "returned") return outcome.reply;
  const line = outcome.line || (code.includes("\n") ? "" : "1");
  // This error is a reply and no exception, so that the writes before it stay, as in Redis.
  return { error: `${outcome.problem} script: on @user_script${line && `:${line}`}.` };
}

function call(words: Words, program: Program, isReadOnly: boolean): Reply {
  const { budget } = program;
  budget.spend(words.reduce((sum, { length }) => sum + STEPS.argument + STEPS.argumentByte * length, STEPS.call));
  if (words.length === 0) return { error: "ERR Please specify at least one argument for this call" };
  const reply = program.call(words, isReadOnly);
  budget.spend(STEPS.replyByte * sizeOf(reply));
  if (!isError(reply)) return reply;
  if (/^(?:multi|exec|discard|reset|quit|(?:un)?watch)$/.test(keywordOf(words[0] ?? "")))
    return { error: "ERR This Redis command is not allowed from script" };
  if (reply.error.startsWith("ERR unknown command")) return { error: "ERR Unknown command called from script" };
  return reply;
}

/** Throws ReplyError if the script is not valid. */
export function compile(env: ScriptEnv, budget: Budget, text: string): void {
  runInEngine(env, budget, { source: sourceOf(text).code, keys: [], args: [], seed: null }, () => null);
}

/** Made for the first script. It keeps nothing between scripts, so the nodes of a simulation can share it. */
let engine: Engine | undefined;

function runInEngine(
  env: ScriptEnv,
  budget: Budget,
  run: Run,
  call: Host["call"],
): Exclude<Outcome, { kind: "syntax" }> {
  engine ??= new Engine();
  budget.spend(STEPS.run + STEPS.argument * (run.keys.length + run.args.length));
  const outcome = engine.run(run, {
    memoryBytes: sizesOf(env).scriptBytes,
    call,
    sha1: (binary) => {
      budget.spend(STEPS.call);
      return sha1Of(env, binary);
    },
    log: (level, message) => log(env, level, message),
    spend: (steps) => budget.spend(steps),
  });
  return outcome.kind === "syntax" ? fail(`Error compiling script (new function): ${outcome.problem}`) : outcome;
}

/** The lines that each node's scripts have logged in the current second. */
const logged = new WeakMap<ScriptEnv["timers"], { readonly second: number; readonly lines: number }>();

function log(env: ScriptEnv, level: number, binary: string): void {
  const [second, last] = [Math.floor(env.clock.monotonicMs() / 1_000), logged.get(env.timers)];
  const lines = last?.second === second ? last.lines + 1 : 1;
  logged.set(env.timers, { second, lines });
  if (lines > LOG_LINES_PER_SECOND) return;
  const start = binary.slice(0, LOG_LINE_BYTES);
  env.log[level < 2 ? "debug" : level < 3 ? "info" : "warn"]("redis.script-log", { text: textOf(start) ?? start });
}
