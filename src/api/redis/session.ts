import { MAX_GROUP } from "../../../crdt/index.ts";
import { NoMemory } from "../../db/api.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import { arityProblem, fail, keywordOf } from "./arguments.ts";
import type { Client } from "./client.ts";
import { sizeOfWords, type Words } from "./command-reader.ts";
import { CONNECTION_COMMANDS, type ConnectionCommand, type Server } from "./connection-commands.ts";
import type { ConnectionMemory } from "./connection-memory.ts";
import { type Call, checkArity, type Outcome, type Plan, type ProgramPlan, planOf, programPlanOf } from "./plans.ts";
import type { PubSubCommands } from "./pubsub/commands.ts";
import { errorReply, statusOf, unsupported } from "./refusals.ts";
import { type Hold, isError, OK, type Reply, ReplyError, sizeOf } from "./replies.ts";
import { type Room, tooLarge, WAIT_MS } from "./room.ts";
import { route, routeProgram } from "./routing.ts";
import { type Executor, type Queued, Transaction, tooManyKeys } from "./transaction.ts";
import { WatchedKeys } from "./watched-keys.ts";

// Runs one client's commands in their order. Consecutive writes of a pipeline share one commit, and consecutive reads run together.

/** How many reads run together. Each may load a record of several megabytes. */
const READS_AT_ONCE = 16;
/** A read that ran out of room halfway waits for this many times what it had. More: it begins again less often, but may
 *  wait for room that it doesn't need. */
const REREAD_GROWTH = 1.25;
/** Commands stop joining a batch at this size. */
const BATCH_BYTES = 2 ** 20;

/** The commands that the session runs itself, besides QUIT. */
export const SESSION_COMMANDS: readonly string[] = ["multi", "exec", "discard", "unwatch", "reset"];

export interface SessionParts extends Pick<GatewayParts, "db" | "config" | "env" | "requests"> {
  readonly server: Server;
  readonly memory: ConnectionMemory;
}

export interface Output {
  send(reply: Reply): void;
  /** For the replies that are not sent yet. */
  readonly room: Room;
  /** Never throws: it sets the size of the room, whether or not that fits. */
  readonly hold: Hold;
  /** Throws if the node has no room to keep this much more. */
  mustKeep(bytes: number): void;
  /** Ends the connection after the replies so far. */
  close(): void;
  /** True once this side has ended the connection. No command begins after that. */
  isDropped(): boolean;
  /** True once replies can't be delivered. */
  isClosed(): boolean;
}

/** Undefined if the connection has ended, or if the command has sent its replies itself. */
type Response = Reply | undefined;

export class Session {
  readonly #parts: SessionParts;
  readonly #client: Client;
  readonly #pubSub: PubSubCommands;
  readonly #output: Output;
  /** Commands that were admitted and have not run yet: only reads, or only writes. */
  #batch: Plan[] = [];
  #batchBytes = 0;
  #transaction: Transaction | null = null;
  #watched = new WatchedKeys();

  constructor(parts: SessionParts, client: Client, pubSub: PubSubCommands, output: Output) {
    this.#pubSub = pubSub;
    this.#parts = parts;
    this.#client = client;
    this.#output = output;
  }

  /** The size of the commands that wait or run here. */
  get commandBytes(): number {
    return this.#batchBytes + (this.#transaction?.bytes ?? 0);
  }

  get watchedBytes(): number {
    return this.#watched.bytes;
  }

  get isInTransaction(): boolean {
    return this.#transaction !== null;
  }

  /** Like `take`, for a command that must not run. Its words may be incomplete. */
  refuse(words: Words, error: Error): Promise<void> {
    const name = keywordOf(words[0] ?? "");
    if (name === "watch") this.#watched.isRefused = true;
    return this.#afterBatch(async () => {
      this.#leaveOldState(name, words);
      throw error;
    });
  }

  /** Takes the next command. If it returns a promise, the caller must wait for it. The command may run only at the next `flush`. */
  take(words: Words): Promise<void> | null {
    const name = keywordOf(words[0] ?? "");
    if (this.#pubSub.takes(name))
      return this.#afterBatch(() => this.#pubSub.run(name, words, this.#transaction !== null));
    let plan: Plan | ProgramPlan | null = null;
    try {
      plan = planOf(name, words) ?? programPlanOf(name, words);
      if (plan) this.#client.admit(words, plan);
      if (plan && "keys" in plan) plan = this.#parts.server.scripts.withText(name, plan, this.#client);
    } catch (error) {
      if (name === "watch") this.#watched.isRefused = true;
      return this.#afterBatch(() => Promise.reject(error), plan?.isWrite);
    }
    if (!plan) {
      const run = (): Promise<Response> =>
        this.#runWithoutKeys(name, words).catch((error: unknown) => {
          this.#leaveOldState(name, words);
          throw error;
        });
      return this.#afterBatch(run, /^(?:exec|flushdb|s?publish)$/.test(name));
    }
    if ("keys" in plan) return name === "watch" ? this.#takeWatch(plan) : this.#takeProgram(words, plan);
    const admitted = plan;
    if (this.#transaction) return this.#afterBatch(async () => this.#queue({ kind: "calls", words, plan: admitted }));
    if (this.#batch.length > 0 && !this.#fitsBatch(plan)) return this.flush().then(() => this.#add(admitted, words));
    this.#add(plan, words);
    return null;
  }

  #takeProgram(words: Words, plan: ProgramPlan): Promise<void> {
    if (this.#transaction) return this.#afterBatch(async () => this.#queue({ kind: "program", words, plan }));
    const { runProgram, finish } = this.#executor;
    return this.#afterBatch(async () => finish((await runProgram([plan], []))?.[0] as Outcome), plan.isWrite);
  }

  /** WATCH passes through the writer, so the reads after it see every write that the watch doesn't. */
  #takeWatch(plan: ProgramPlan): Promise<void> {
    return this.#afterBatch(async () => {
      if (this.#transaction) fail("Command 'watch' not allowed inside a transaction");
      try {
        const { bucket } = this.#client;
        this.#output.mustKeep(this.#watched.growthBy(bucket, plan.keys));
        const versions = (await this.#executor.runProgram([plan], []))?.[0]?.reply as readonly string[];
        for (const [at, key] of plan.keys.entries()) this.#watched.add({ bucket, key, version: versions[at] ?? "" });
        return OK;
      } catch (error) {
        this.#watched.isRefused = true;
        throw error;
      }
    });
  }

  #add(plan: Plan, words: Words): void {
    this.#batch.push(plan);
    this.#batchBytes += sizeOfWords(words);
  }

  #fitsBatch(plan: Plan): boolean {
    const [first] = this.#batch;
    if (first?.isWrite !== plan.isWrite || first.isAtomic || plan.isAtomic) return false;
    if (plan.showsValue && this.#batch.length >= READS_AT_ONCE) return false;
    return this.#batch.length < this.#callsAtOnce(plan.isWrite) && this.#batchBytes < BATCH_BYTES;
  }

  /** A write that may need a majority runs by itself. */
  #callsAtOnce(isWrite: boolean): number {
    return isWrite ? (this.#needsMajority ? 1 : MAX_GROUP) : READS_AT_ONCE;
  }

  get #needsMajority(): boolean {
    return this.#parts.config.settings["redis.set_nx"] === "majority";
  }

  /** Reads that are balanced by load could reach another holder than the watch, and return an older value. */
  get #readsAtWriter(): boolean {
    return this.#watched.bytes > 0 && this.#parts.db.router.everywhere.plane.state?.sharding?.reads === "by-load";
  }

  /** Runs the commands that wait, and sends their replies. Never rejects. */
  async flush(): Promise<void> {
    const plans = this.#batch;
    const [first] = plans;
    if (!first || this.#output.isDropped()) return;
    this.#batch = [];
    const startedMs = this.#parts.env.clock.monotonicMs();
    let sent = 0;
    const send = (reply: Reply): void => {
      sent += 1;
      this.#send(reply, first.isWrite, startedMs);
    };
    try {
      await this.#run(plans, first, send);
    } catch (error) {
      const reply = errorReply(error, this.#parts.env);
      while (sent < plans.length) send(reply);
    }
    this.#batchBytes = 0;
    this.#output.room.resize(0);
  }

  /** Passes on the reply of each plan as soon as it is complete. */
  async #run(
    plans: readonly Plan[],
    { isWrite, isAtomic }: Pick<Plan, "isWrite" | "isAtomic">,
    onReply: (reply: Reply) => void,
  ): Promise<void> {
    const [context, { bucket }, needsMajority] = [this.#client.newContext(), this.#client, this.#needsMajority];
    const all: Call[] = [];
    for (const plan of plans) for (const call of plan.calls) all.push(call);
    if (isAtomic && all.length > MAX_GROUP) throw tooManyKeys();
    const { room, hold } = this.#output;
    let [at, step] = [0, isAtomic ? all.length : this.#callsAtOnce(isWrite)];
    const replies: Reply[] = [];
    for (const plan of plans) {
      const first = at - replies.length;
      let [heldBytes, grantedBytes] = [0, 0];
      let untilMs: number | undefined;
      let refusal: Error | undefined;
      while (replies.length < plan.calls.length && !refusal) {
        heldBytes ||= sizeOf(replies);
        if (at > 0 && !(await hold(Math.max(heldBytes, grantedBytes)))) return;
        if (!isWrite && this.#output.isClosed()) return;
        const calls = all.slice(at, at + step);
        const request = { bucket, calls, isWrite: isWrite || this.#readsAtWriter, isAtomic, needsMajority };
        const part = await route(this.#parts.db.router, context, request);
        [at, step, heldBytes] = [at + part.length, part.length, heldBytes + sizeOf(part)];
        replies.push(...part.splice(0));
        // The holder has found room for the replies of writes before their commit.
        if (isWrite) continue;
        const { bytesMax } = room;
        const isTooLarge = heldBytes > bytesMax && plan.calls.length > 1;
        if (!isTooLarge && room.tryGrow(Math.min(heldBytes, bytesMax))) continue;
        // Reads give up their replies while they wait for room, and then begin again.
        grantedBytes = Math.min(
          Math.ceil((replies.length < plan.calls.length ? REREAD_GROWTH : 1) * heldBytes),
          bytesMax,
        );
        [at, heldBytes, replies.length] = [first, 0, 0];
        untilMs ??= this.#parts.env.clock.monotonicMs() + WAIT_MS;
        if (isTooLarge) refusal = tooLarge(bytesMax);
        else if (!(await this.#waitForRoom(grantedBytes, untilMs))) refusal = new NoMemory();
      }
      if (refusal) at += plan.calls.length;
      onReply(refusal ? errorReply(refusal, this.#parts.env) : plan.join(replies.splice(0, plan.calls.length)));
    }
  }

  async #waitForRoom(bytes: number, untilMs: number): Promise<boolean> {
    const { env, memory } = this.#parts;
    if (!(await this.#output.hold(0))) return false;
    const leftMs = untilMs - env.clock.monotonicMs();
    return leftMs > 0 && memory.during(this.#output.room.renew(bytes, leftMs));
  }

  /** For commands that gather a reply by themselves. */
  readonly #hold: Hold = (bytes) => {
    this.#output.room.mustGrow(bytes);
    return this.#output.hold(bytes);
  };

  /** Runs something by itself, and sends its reply or its error. */
  async #afterBatch(run: () => Promise<Response>, isWrite = false): Promise<void> {
    await this.flush();
    if (this.#output.isDropped()) return;
    const startedMs = this.#parts.env.clock.monotonicMs();
    let reply: Response;
    try {
      reply = await run();
      if (!isWrite && Array.isArray(reply)) this.#output.room.mustGrow(sizeOf(reply));
    } catch (error) {
      if (this.#transaction) this.#transaction.hasFailed = true;
      reply = errorReply(error, this.#parts.env);
    }
    if (reply !== undefined) this.#send(reply, isWrite, startedMs);
  }

  async #runWithoutKeys(name: string, words: Words): Promise<Response> {
    const client = this.#client;
    // A web page can make a browser send a request to this port, with commands in its body.
    if (name === "quit" || name === "post" || name === "host:") {
      if (name === "quit") this.#output.send(OK);
      this.#output.close();
      return undefined;
    }
    const command = CONNECTION_COMMANDS.get(name);
    if (!command && !SESSION_COMMANDS.includes(name)) throw unsupported(name, words);
    if (name === "exec") return this.#execute(words);
    checkArity(name, words, command?.arity ?? 1);
    if (name === "reset") {
      this.#endTransaction();
      this.#pubSub.reset();
      client.reset();
      return { status: "RESET" };
    }
    // If a rate limit refused MULTI, the commands after it would run one by one.
    const isMetered = command !== undefined && !command.isUnmetered;
    if (!command?.isLogin && (isMetered || client.needsLogin))
      client.admit(words, command?.isWrite ? { keys: [], isWrite: true } : null);
    if (!command) return this.#controlTransaction(name, words);
    if (this.#transaction && !command.inTransaction) fail(`${name.toUpperCase()} can't be in a transaction`);
    command.check?.(words.slice(1), client.caller, this.#parts.db.router.everywhere);
    if (!this.#transaction) return command.run(words.slice(1), client, this.#parts.server, this.#hold);
    if (command.inTransaction === "after commit")
      return this.#queue({ kind: "local", words, run: () => this.#replyOf(command, words) });
    const reply = await this.#replyOf(command, words);
    return this.#queue({ kind: "local", words, run: async () => reply });
  }

  /** Runs a command of a transaction or a script. Never rejects. */
  async #replyOf(command: ConnectionCommand, words: Words): Promise<Reply> {
    try {
      // A script's holder has checked the command with its own settings.
      command.check?.(words.slice(1), this.#client.caller, this.#parts.db.router.everywhere);
      return await command.run(words.slice(1), this.#client, this.#parts.server, this.#hold);
    } catch (error) {
      return errorReply(error, this.#parts.env);
    }
  }

  /** Follows each refusal of a command without keys. If the command was to change the connection, the client may have
   *  sent more commands that rely on the change. They must fail: after a refused `SELECT 2`, a FLUSHDB would otherwise
   *  empty database 0. */
  #leaveOldState(name: string, words: Words): void {
    const client = this.#client;
    const isLogin = name === "auth" || (name === "hello" && words.some((word) => keywordOf(word) === "auth"));
    if (name === "select" || name === "reset") client.database = null;
    if (isLogin || name === "reset") client.isLoginRefused = true;
    // Before a login, all commands fail anyway, and AUTH must not find itself in a transaction.
    if (name === "multi" && !client.needsLogin) this.#transaction ??= new Transaction();
  }

  #controlTransaction(name: string, words: Words): Reply {
    if (name === "unwatch" && this.#transaction) return this.#queue({ kind: "local", words, run: async () => OK });
    if (name === "multi" && this.#transaction) fail("Command 'multi' not allowed inside a transaction");
    if (name === "discard" && !this.#transaction) fail("DISCARD without MULTI");
    if (name === "multi") this.#transaction = new Transaction();
    else this.#endTransaction();
    return OK;
  }

  #endTransaction(): void {
    this.#transaction = null;
    this.#watched = new WatchedKeys();
  }

  /** EXEC ends the transaction even if it is refused: clients don't send DISCARD after it. */
  async #execute(words: Words): Promise<Reply> {
    const [transaction, watched] = [this.#transaction, this.#watched];
    if (transaction) this.#endTransaction();
    if (words.length > 1) throw new ReplyError(`EXECABORT Transaction discarded because of: ${arityProblem("exec")}`);
    this.#client.admit(words, null);
    if (!transaction) fail("EXEC without MULTI");
    this.#batchBytes = transaction.bytes + watched.bytes;
    return transaction.execute(this.#executor, watched).finally(() => {
      this.#batchBytes = 0;
    });
  }

  readonly #executor: Executor = {
    runPlans: async (plans) => {
      const replies: Reply[] = [];
      // Reads go through the writer, too, so that they see the transaction's writes and no others.
      await this.#run(plans, { isWrite: true, isAtomic: true }, (reply) => replies.push(reply));
      this.#output.room.resize(sizeOf(replies));
      return replies;
    },
    runProgram: (plans, watched) =>
      routeProgram(this.#parts.db.router, this.#client.newContext(), {
        bucket: this.#client.bucket,
        keys: [...new Set(plans.flatMap(({ keys }) => keys))],
        commands: plans.map(({ words }) => words),
        watched,
        needsMajority: this.#needsMajority,
      }).then((outcomes) => {
        for (const [at, plan] of plans.entries()) this.#client.countCalls(plan, outcomes?.[at]?.calls ?? 0);
        this.#output.room.resize(sizeOf(outcomes?.flatMap(({ reply, deferred }) => [reply, deferred]) ?? null));
        return outcomes;
      }),
    finish: async ({ reply, deferred }) => {
      for (const words of deferred) {
        const command = CONNECTION_COMMANDS.get(keywordOf(words[0] ?? ""));
        if (command) await this.#replyOf(command, words);
      }
      return reply;
    },
  };

  #queue(command: Queued): Reply {
    return (this.#transaction as Transaction).queue(command, this.#parts.config.limits.bodyBytes);
  }

  #send(reply: Reply, isWrite: boolean, startedMs: number): void {
    const { requests, env } = this.#parts;
    const [method, status] = [isWrite ? "POST" : "GET", isError(reply) ? statusOf(reply) : 200];
    requests.note("redis", method, status, (env.clock.monotonicMs() - startedMs) / 1_000);
    this.#output.send(reply);
    if (isError(reply) && !this.#client.staysAfter(reply, method)) this.#output.close();
  }
}
