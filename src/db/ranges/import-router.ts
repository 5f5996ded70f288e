import { z } from "zod";
import { Moved } from "../../cluster/placement/rpc/shard-rpc.ts";
import { EVERYWHERE, type Shard } from "../../cluster/placement/shard-map.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { Reader, Writer } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { Unavailable } from "../../replica/types/unavailable.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { UNREAD_BYTES_MAX } from "../../runtime/transport/channels.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { Principal } from "../../security/auth/principal.ts";
import type { RowKey } from "../../storage/store.ts";
import { followSessionInShard } from "../consistency/write-order.ts";
import type { Context } from "../context.ts";
import { NoMemory } from "../request-budget.ts";
import { hasMoved, isWorthRepeating, stateNow, unlessMoved } from "../router/fan-out.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { jsonIn } from "../router/wire.ts";
import { isObject, member } from "../values/json.ts";
import { JSON_TYPE } from "../values/values.ts";
import { type Summary, Tally } from "./import-tally.ts";
import { type Importer, type Line, mustHaveRoom, parseLine, ShardImport, waitForMemory } from "./shard-import.ts";
import { asProblem } from "./shards.ts";

// Partitioned bulk load: in a cluster with homes, the lines of an import are gathered by shard, and sent in parts.

/** A shard's lines are sent when they reach this size. Larger parts need fewer round trips; smaller ones keep more shards busy. */
const PART = { lines: 1_024, bytes: 2 ** 19 };
/** Limit for the lines that one import holds in memory, buffered or in flight, besides the line being read. */
export const HELD_BYTES_MAX: number = 8 * 2 ** 20;
/** What a line takes in memory besides its bytes. */
const LINE_BYTES = 256;
/** A part must fit one message between nodes. */
const SENT_LINE_BYTES_MAX = UNREAD_BYTES_MAX - 4 * PART.bytes;

const outcomeSchema = z.object({
  written: z.int(),
  empty: z.int(),
  refused: z.int(),
  errors: z.array(z.object({ line: z.int(), slug: z.string(), detail: z.string() })),
  /** The numbers of the lines that were not written because their bucket has moved. */
  moved: z.array(z.int()),
  /** Why the replica did not accept all lines. */
  failure: z.string().nullable(),
});

/** Each line keeps its number in the client's file, which identifies it in errors and in idempotent requests. */
interface PartLine extends Line {
  readonly bytes: Uint8Array;
}

interface PartOutcome extends Summary, Pick<z.infer<typeof outcomeSchema>, "moved" | "failure"> {
  /** The node that wrote the part, and the request id. They go into the reply's headers, which no calling node reads. */
  readonly by?: { readonly node: string; readonly region: string; readonly requestId: string };
}

/** The operation that writes the lines of one part. Lines are sent unchanged, each preceded by its number. */
function partOp(name: string, isDryRun: boolean): ShardOp<readonly PartLine[], PartOutcome> {
  return {
    name,
    isRead: false,
    codec: {
      request(lines) {
        const out = new Writer();
        for (const { number, bytes } of lines) out.uint(number).bytes(bytes);
        // The request is the same as in 0.2.0. The holder recognizes a dry run by the operation's name.
        return { parameters: { dryRun: isDryRun ? "" : undefined }, body: out.finish() };
      },
      input({ body }) {
        const lines: PartLine[] = [];
        for (const input = new Reader(body); input.left > 0;)
          lines.push({ number: input.uint(), bytes: input.bytes() });
        return lines;
      },
      reply: ({ by, ...outcome }) => ({
        status: 200,
        headers: {
          "cache-control": "no-cache",
          "content-type": JSON_TYPE,
          ...(by && { "starling-node": by.node, "starling-region": by.region, "starling-request-id": by.requestId }),
          "x-content-type-options": "nosniff",
        },
        body: JSON.stringify(outcome),
      }),
      output: ({ body }) => parseBody(outcomeSchema, jsonIn(body)),
    },
    async run(local, context, lines) {
      mustHaveRoom(local);
      const following = followSessionInShard(local, context);
      if (following) await following;
      const moved: number[] = [];
      const run = new ShardImport(local, context, isDryRun, moved);
      try {
        for (const line of lines) {
          if (run.failure) break;
          await run.take(line);
        }
        await run.finish();
      } finally {
        run.close();
      }
      if (run.failure && !(run.failure instanceof Unavailable)) throw run.failure;
      const by = { node: local.replica.node, region: local.replica.region, requestId: context.requestId };
      return { ...run.tally.summary(), moved, failure: run.failure?.message ?? null, by };
    },
  };
}

export const IMPORT_PART: ReturnType<typeof partOp> = partOp("import-part", false);
/** The dry run of `IMPORT_PART`. */
export const IMPORT_TRIAL: ReturnType<typeof partOp> = partOp("import-trial", true);

interface QueuedLine extends PartLine {
  /** Null if the line names no record: any replica refuses it. */
  readonly key: RowKey | null;
}

/** The queued lines of one shard. Only one part is in flight at a time, so that the lines of a key are written in order. */
interface ShardQueue {
  readonly shard: Shard;
  lines: QueuedLine[];
  bytes: number;
  sent: Promise<void> | null;
}

export class ImportRouter implements Importer {
  readonly tally: Tally = new Tally();
  failure: Error | null = null;
  readonly #router: Router;
  readonly #context: Context;
  readonly #op: typeof IMPORT_PART;
  readonly #queues = new Map<number, ShardQueue>();
  /** The control state that was used to assign lines to queues. */
  #state: ControlState;
  #heldBytes = 0;

  constructor(router: Router, context: Context, isDryRun: boolean) {
    this.#router = router;
    this.#context = context;
    this.#op = isDryRun ? IMPORT_TRIAL : IMPORT_PART;
    this.#state = stateNow(router);
  }

  async take({ number, bytes }: Line, attempt = 0): Promise<void> {
    // After a move, a key's later lines go to another queue than its earlier lines, so the earlier lines are written first.
    while (hasMoved(this.#router, this.#state) && !this.failure) {
      await this.finish();
      this.#queues.clear();
      this.#state = stateNow(this.#router);
    }
    const line = this.#read({ number, bytes });
    if (line instanceof NoMemory) {
      if (await waitForMemory(this.#router.everywhere, this, attempt)) return this.take({ number, bytes }, attempt + 1);
      this.failure ??= line;
      return;
    }
    const queue = line && this.#queueOf(this.#shardOf(line));
    if (!line || !queue) return;
    queue.lines.push(line);
    queue.bytes += line.bytes.length + LINE_BYTES;
    this.#heldBytes += line.bytes.length + LINE_BYTES;
    if (queue.lines.length >= PART.lines || queue.bytes >= PART.bytes) await this.#send(queue);
    while (this.#heldBytes > HELD_BYTES_MAX && !this.failure) await this.#makeRoom();
  }

  close(): void {
    this.#queues.clear();
  }

  /** Null if the line is refused. */
  #read({ number, bytes }: Line): QueuedLine | NoMemory | null {
    const budget = this.#router.everywhere.requestMemory.forLine();
    try {
      const line = parseLine(this.#router.everywhere, this.#context.caller, bytes, budget);
      if (!bytes || bytes.length > SENT_LINE_BYTES_MAX)
        throw new InputError(
          "line-too-large",
          `in a cluster with homes, a line can have at most ${SENT_LINE_BYTES_MAX} bytes`,
        );
      const [bucket, key] = isObject(line) ? [member(line, "bucket"), member(line, "key")] : [];
      const isNamed = typeof bucket === "string" && typeof key === "string";
      // A copy: the bytes belong to the chunk that was received.
      return { number, bytes: new Uint8Array(bytes), key: isNamed ? { bucket, key } : null };
    } catch (error) {
      if (error instanceof NoMemory) return error;
      if (!(error instanceof InputError)) throw error;
      this.tally.refuse(number, error);
      return null;
    } finally {
      budget.release();
    }
  }

  #shardOf({ key }: QueuedLine): Shard {
    return key ? this.#router.shardOf(key) : EVERYWHERE;
  }

  /** Null if no line of this shard may pass through this node: the import stops then. */
  #queueOf(shard: Shard): ShardQueue | null {
    const known = this.#queues.get(shard.number);
    if (known) return known;
    try {
      this.#router.mustBeAllowed(shard, this.#context);
    } catch (error) {
      this.failure ??= error as Error;
      return null;
    }
    const queue: ShardQueue = { shard, lines: [], bytes: 0, sent: null };
    this.#queues.set(shard.number, queue);
    return queue;
  }

  /** Sends the longest queues until half of the held lines are in flight, and waits for one part to finish. */
  async #makeRoom(): Promise<void> {
    const queues = [...this.#queues.values()].sort((a, b) => b.bytes - a.bytes);
    let queuedBytes = queues.reduce((sum, { bytes }) => sum + bytes, 0);
    for (const queue of queues) {
      if (queuedBytes <= HELD_BYTES_MAX / 2) break;
      queuedBytes -= queue.bytes;
      await this.#send(queue);
    }
    const sent = queues.flatMap((queue) => queue.sent ?? []);
    if (sent.length > 0) await Promise.race(sent);
  }

  async finish(): Promise<void> {
    await Promise.all([...this.#queues.values()].map((queue) => this.#send(queue)));
    await this.#awaitInFlight();
  }

  async #awaitInFlight(): Promise<void> {
    await Promise.all([...this.#queues.values()].map(({ sent }) => sent));
  }

  /** Resolves when the queue's lines are in flight. */
  async #send(queue: ShardQueue): Promise<void> {
    const { env } = this.#router.everywhere;
    const { lines, bytes } = queue;
    if (lines.length === 0) return;
    queue.lines = [];
    queue.bytes = 0;
    // A rate limit slows an import down instead of refusing it.
    const usage = { records: lines.length, bytes: bytes - lines.length * LINE_BYTES };
    const waitMs = this.#context.caller.meter?.countImport(usage, env.clock.monotonicMs()) ?? 0;
    if (waitMs > 0) await sleep(env.timers, waitMs);
    await queue.sent;
    if (this.failure) return;
    queue.sent = this.#write(lines)
      .catch((error: Error) => {
        this.failure ??= error;
      })
      .finally(() => {
        queue.sent = null;
        this.#heldBytes -= bytes;
      });
  }

  /** If a bucket moves meanwhile, its lines are sent to their new shards. */
  async #write(lines: readonly QueuedLine[]): Promise<void> {
    const isStale = hasMoved(this.#router, this.#state);
    const parts = isStale ? [...Map.groupBy(lines, (line) => this.#shardOf(line).number).values()] : [lines];
    const state = stateNow(this.#router);
    for (const part of parts) {
      const left = await unlessMoved(this.#router, state, () => this.#writePart(part));
      if (left?.length === 0) continue;
      // The holder may have learned of the move before this node.
      await unlessMoved(this.#router, state, () => Promise.reject(new Moved()));
      await this.#write(left ?? part);
    }
  }

  /** Resolves with the lines that the replica did not accept because their bucket has moved. */
  async #writePart(lines: readonly QueuedLine[]): Promise<readonly QueuedLine[]> {
    const shard = this.#shardOf(present(lines[0], "a part has a line"));
    const { name, grants, isPerson } = this.#context.caller;
    // The lines were counted against the caller's limits already.
    const context = { ...this.#context, caller: new Principal(name, grants, null, isPerson) };
    const { failure, moved, ...summary } = await this.#router
      .one(shard, this.#op, context, lines)
      .catch((error: unknown) => Promise.reject(asProblem(this.#router.everywhere, context, error)));
    this.tally.add(summary);
    if (failure !== null) throw new Unavailable("import-stopped", failure);
    const numbers = new Set(moved);
    return lines.filter(({ number }) => numbers.has(number));
  }

  async stopped(): Promise<Error> {
    await this.#awaitInFlight();
    const { failure, tally } = this;
    if (!(failure instanceof InputError || failure instanceof Unavailable))
      return failure ?? new Error("an import stopped without a reason");
    if (failure.slug === "disk-low" && tally.written === 0) return failure;
    if (isWorthRepeating(failure) || !(failure instanceof ProblemError)) return tally.stoppedBy(failure);
    const { slug, status, members } = failure;
    const more = { members: { ...members, ...tally.summary() }, ...(status !== null && { status }) };
    return new ProblemError(slug, tally.stoppedBy(failure).message, more);
  }
}
