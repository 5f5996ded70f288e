import type { Op } from "../../../../crdt/index.ts";
import {
  type Context,
  type LocalShard,
  type ProgramRecords,
  type RecordChange,
  type RecordState,
  runProgram,
} from "../../../db/api.ts";
import { fail, keywordOf } from "../arguments.ts";
import { sizeOfWords, type Words } from "../command-reader.ts";
import { CONNECTION_COMMANDS, INERT_COMMANDS } from "../connection-commands.ts";
import { KEY_COMMANDS, stepOf } from "../key-commands/table.ts";
import { type Call, checkArity, OF_MANY_KEYS, type Outcome, type ProgramRequest, placesOf, planOf } from "../plans.ts";
import { errorReply, setNxNotAlone, unsupported } from "../refusals.ts";
import { ITEM_BYTES, REPLY_BYTES_MAX, type Reply, ReplyError, sizeOf } from "../replies.ts";
import { REPLY_COPIES, Room } from "../room.ts";
import { type Budget, withBudget } from "../scripts/budget.ts";
import type { Program } from "./command.ts";
import { PROGRAM_COMMANDS } from "./table.ts";

// Runs commands as one program at a replica of their shard. Their writes are one atomic batch.

/** The steps for a value that a script's call writes without having got it as an argument, as RENAME does. */
const COPY_STEPS = 600;

/** Null if a watched key has changed. Rejects if nothing was written because this replica is unavailable, or because a command was refused. */
export async function runCommands(
  local: LocalShard,
  context: Context,
  request: ProgramRequest,
): Promise<Outcome[] | null> {
  const { bucket, keys, commands, watched } = request;
  const [undeclared, seeds] = [new Set<string>(), [] as number[]];
  const room = new Room(local.env, REPLY_COPIES);
  let budget: Budget;
  const run = (records: ProgramRecords, newBudget: () => Budget): (Outcome & { hasWritten: boolean })[] | null => {
    if (records.isRepeated) budget.repeat();
    else budget = newBudget();
    if (watched.some((key) => records.versionOf(key) !== key.version)) return null;
    const runner = new Runner({ local, context, request, seeds, room }, records, budget);
    return commands.map((words) => {
      const writes = records.countWrites();
      return { ...runner.runCommand(words), hasWritten: records.countWrites() > writes };
    });
  };
  const { value, unmet } = await withBudget(local.env, (newBudget) =>
    runProgram(local, context, {
      bucket,
      keys,
      undeclared,
      routedBy: placesOf(request)[0],
      run: (records) => run(records, newBudget),
    }),
  ).finally(() => room.release());
  if (!value) return null;
  return value.map(({ reply, deferred, calls, hasWritten }) => ({
    reply: unmet && hasWritten ? errorReply(unmet, local.env) : reply,
    deferred,
    calls,
  }));
}

/** What all runs of a program share. */
interface Job {
  readonly local: LocalShard;
  readonly context: Context;
  readonly request: ProgramRequest;
  /** In the order in which the commands ask for them. */
  readonly seeds: number[];
  /** For the replies, and for what the program writes beyond its commands, until the commit. */
  readonly room: Room;
}

/** One run of a program. */
class Runner implements Program {
  readonly local: LocalShard;
  readonly context: Context;
  readonly bucket: string;
  readonly records: ProgramRecords;
  readonly budget: Budget;
  readonly #needsMajority: boolean;
  readonly #seeds: number[];
  readonly #room: Room;
  /** The size of the values that were written, less that of the commands, whose connection has counted them. */
  #writtenBytes: number;
  #seedsTaken = 0;
  /** The script's call that is running. */
  #nestedCall: Words | null = null;
  #deferred: Words[] = [];
  /** The size of the replies and the deferred commands so far. */
  #bytes = 0;
  #calls = 0;

  constructor({ local, context, request, seeds, room }: Job, records: ProgramRecords, budget: Budget) {
    this.budget = budget;
    this.local = local;
    this.context = context;
    this.bucket = request.bucket;
    this.records = {
      ...records,
      update: ({ key, ops, decide }) => records.update({ key, ops, decide: (record) => this.#meter(decide, record) }),
    };
    this.#needsMajority = request.needsMajority;
    this.#seeds = seeds;
    this.#room = room;
    this.#writtenBytes = -request.commands.reduce((sum, words) => sum + sizeOfWords(words), 0);
  }

  seed(): number {
    if (this.#seedsTaken === this.#seeds.length) this.#seeds.push(this.local.env.rng.u32());
    return this.#seeds[this.#seedsTaken++] as number;
  }

  /** Runs a command of the client. As in any transaction, a refusal by the database fails all commands. */
  runCommand(words: Words): Outcome {
    this.#deferred = [];
    this.#calls = 0;
    try {
      const reply = this.records.atomically(() => this.#run(words, false));
      this.#bytes += sizeOf(reply);
      this.#takeRoom();
      return { reply, deferred: this.#deferred, calls: this.#calls };
    } catch (error) {
      if (!(error instanceof ReplyError)) throw error;
      return { reply: errorReply(error, this.local.env), deferred: [], calls: this.#calls };
    }
  }

  readonly call = (words: Words, isReadOnly = false): Reply => {
    let reply: Reply;
    this.#nestedCall = words;
    try {
      mustSuitScript(words, isReadOnly);
      reply = this.records.atomically(() => this.#run(words, true));
    } catch (error) {
      reply = errorReply(error, this.local.env);
    }
    this.#nestedCall = null;
    this.budget.spend(0);
    return reply;
  };

  /** One call of a script can take long, so its budget is checked before each read and each write of a record. Once the
   *  budget is used up, the call does nothing more, and `call` throws. To throw here would undo the call, which repeats
   *  all earlier writes. */
  #meter(decide: (record: RecordState) => RecordChange | null, record: RecordState): RecordChange | null {
    const call = this.#nestedCall;
    if (call && !this.budget.trySpend(0)) return null;
    const change = decide(record);
    if (!change) return null;
    const { values, bytes } = extentOf(change.ops);
    if (call && !this.budget.trySpend(COPY_STEPS * Math.max(0, values - call.length))) return null;
    this.#writtenBytes += bytes + ITEM_BYTES * values;
    this.#takeRoom();
    return change;
  }

  #takeRoom(): void {
    try {
      this.#room.mustGrow(this.#bytes + Math.max(0, this.#writtenBytes));
    } catch (error) {
      this.records.abort(error);
    }
  }

  #run(words: Words, isNested: boolean): Reply {
    const name = keywordOf(words[0] ?? "");
    const plan = planOf(name, words);
    this.#calls += plan?.calls.length ?? Number(isNested);
    if (!plan) return this.#runWithoutKeys(name, words, isNested);
    let bytes = this.#bytes;
    const replies = plan.calls.map((call) => {
      const reply = this.#runCall(call, bytes, isNested);
      bytes += sizeOf(reply);
      return reply;
    });
    return plan.join(replies);
  }

  /** @param bytes the size of the replies that are already kept */
  #runCall(call: Call, bytes: number, isNested: boolean): Reply {
    let reply: Reply = null;
    try {
      const step = stepOf(call);
      if (step.showsValue) this.context.caller.mustRecord("read", this.bucket, call.key);
      if (step.showsValue || !step.ops) mustHaveRoom(bytes);
      if (step.creates && this.#needsMajority && !isNested) throw setNxNotAlone();
      const decide = (record: RecordState): RecordChange | null => {
        const decision = step.decide(record);
        reply = decision.reply;
        return decision.change ?? null;
      };
      this.records.update({ key: call.key, ops: step.ops, decide });
      return reply;
    } catch (error) {
      // MGET, for example, reads a key of another type as null.
      if (error instanceof ReplyError) return errorReply(error, this.local.env);
      throw error;
    }
  }

  #runWithoutKeys(name: string, words: Words, isNested: boolean): Reply {
    const args = words.slice(1);
    const [program, inert, own] = [PROGRAM_COMMANDS.get(name), INERT_COMMANDS.get(name), CONNECTION_COMMANDS.get(name)];
    const command = program ?? own;
    if (!command) throw unsupported(name, words);
    checkArity(name, words, command.arity);
    if (program && (program.isCallable || !isNested)) {
      mustHaveRoom(this.#bytes);
      return program.run(args, this);
    }
    if (inert) return inert.run(args, this.records.nowMs);
    if (own?.inTransaction !== "after commit") fail("This Redis command is not allowed from script");
    own.check?.(args, this.context.caller, this.local);
    mustHaveRoom(this.#bytes + sizeOf(words));
    this.#bytes += sizeOf(words);
    this.#deferred.push(words);
    // The real reply is known only after the commit.
    return 0;
  }
}

/** How many values the operations write, and their bytes. */
function extentOf(ops: readonly Op[]): { readonly values: number; readonly bytes: number } {
  let [values, bytes] = [0, 0];
  for (const op of ops) {
    const slot = "slot" in op ? op.slot : null;
    const parts = slot?.op === "add" ? slot.elements : slot?.op === "assign" ? [slot.bytes] : [];
    values += Math.max(1, parts.length);
    for (const { length } of parts) bytes += length;
  }
  return { values, bytes };
}

/** Redis has other texts for these errors inside a script. */
function mustSuitScript(words: Words, isReadOnly: boolean): void {
  const name = keywordOf(words[0] ?? "");
  const ofMany = OF_MANY_KEYS.get(name)?.each;
  const [onKeys, own] = [KEY_COMMANDS.get(ofMany ?? name) ?? PROGRAM_COMMANDS.get(name), CONNECTION_COMMANDS.get(name)];
  const arity = (onKeys ?? own)?.arity ?? -1;
  if (ofMany || arity < 0 ? words.length < Math.abs(arity) : words.length !== arity)
    fail("Wrong number of args calling command from script");
  if (isReadOnly && (onKeys?.isWrite || own?.inTransaction === "after commit"))
    fail("Write commands are not allowed from read-only scripts.");
}

function mustHaveRoom(bytes: number): void {
  if (bytes > REPLY_BYTES_MAX)
    fail(`the replies of this transaction already have ${REPLY_BYTES_MAX} bytes: send this command by itself`);
}
