import { MAX_GROUP } from "../../../crdt/index.ts";
import { fail } from "./arguments.ts";
import { sizeOfWords, type Words } from "./command-reader.ts";
import type { Outcome, Plan, ProgramPlan, Watched } from "./plans.ts";
import { NULL_ARRAY, type Reply, ReplyError } from "./replies.ts";
import type { WatchedKeys } from "./watched-keys.ts";

// The commands between MULTI and EXEC.

/** The most arguments of a transaction's writes, without their keys: 65,536 fields with their values, or twice as many
 *  members. Each becomes several objects, which all live until the commit. */
export const WRITTEN_ARGS_MAX: number = 2 ** 17;

export type Queued =
  /** A command on keys. */
  | { readonly kind: "calls"; readonly words: Words; readonly plan: Plan }
  | { readonly kind: "program"; readonly words: Words; readonly plan: ProgramPlan }
  /** A command that the connection's node runs, once the others are committed. */
  | { readonly kind: "local"; readonly words: Words; run(): Promise<Reply> };

/** How a session runs the commands of a transaction. The first two reject if the commands are not committed. */
export interface Executor {
  runPlans(plans: readonly Plan[]): Promise<Reply[]>;
  /** Null if a watched key has changed. */
  runProgram(commands: readonly ProgramPlan[], watched: readonly Watched[]): Promise<Outcome[] | null>;
  /** Runs the commands that a program has deferred, and returns its reply. */
  finish(outcome: Outcome): Promise<Reply>;
}

export class Transaction {
  /** True once a command was refused. */
  hasFailed = false;
  /** The memory of the commands. */
  bytes = 0;
  readonly #queued: Queued[] = [];
  #calls = 0;
  #writtenArgs = 0;

  /** Throws ReplyError if the transaction would be too large. */
  queue(command: Queued, bytesMax: number): Reply {
    const calls = Math.max(1, command.kind === "local" ? 0 : keysOf(command.plan).length);
    const writes = command.kind === "calls" && command.plan.isWrite ? command.plan.calls : [];
    const writtenArgs = writes.reduce((sum, { args }) => sum + args.length, 0);
    const bytes = sizeOfWords(command.kind === "program" ? command.plan.words : command.words);
    if (this.#calls + calls > MAX_GROUP) throw tooManyKeys();
    if (this.bytes + bytes > bytesMax) fail(`a transaction has at most ${bytesMax} bytes (limits.body_bytes)`);
    if (this.#writtenArgs + writtenArgs > WRITTEN_ARGS_MAX)
      fail(`the writes of a transaction have at most ${WRITTEN_ARGS_MAX} arguments after their keys`);
    this.#queued.push(command);
    this.#calls += calls;
    this.#writtenArgs += writtenArgs;
    this.bytes += bytes;
    return { status: "QUEUED" };
  }

  /** The reply to EXEC. */
  async execute(executor: Executor, watched: WatchedKeys): Promise<Reply> {
    if (this.hasFailed) throw new ReplyError("EXECABORT Transaction discarded because of previous errors.");
    if (watched.isRefused) throw new ReplyError("EXECABORT Transaction discarded because its WATCH was refused.");
    const outcomes = (await this.#commit(executor, watched.all))?.values();
    if (!outcomes) return NULL_ARRAY;
    const replies: Reply[] = [];
    for (const command of this.#queued)
      replies.push(
        await (command.kind === "local" ? command.run() : executor.finish(outcomes.next().value as Outcome)),
      );
    return replies;
  }

  /** Plain calls are cheaper than a program, so a transaction runs as a program only if it has to. */
  async #commit(executor: Executor, watched: readonly Watched[]): Promise<Outcome[] | null> {
    const commands = this.#queued.filter((command) => command.kind !== "local");
    const plans = commands.flatMap((command) => (command.kind === "calls" ? [command.plan] : []));
    if (plans.length === commands.length && watched.length === 0)
      return (await executor.runPlans(plans)).map((reply) => ({ reply, deferred: [], calls: 0 }));
    return executor.runProgram(
      commands.map(({ kind, words, plan }) =>
        kind === "program" ? plan : { words, keys: keysOf(plan), isWrite: plan.isWrite },
      ),
      watched,
    );
  }
}

function keysOf(plan: Plan | ProgramPlan): readonly string[] {
  return "keys" in plan ? plan.keys : plan.calls.map(({ key }) => key);
}

export function tooManyKeys(): ReplyError {
  return new ReplyError(`ERR a transaction or an MSET has at most ${MAX_GROUP} commands or keys`);
}
