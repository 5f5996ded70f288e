import {
  applyUpdates,
  type Context,
  createByMajority,
  type LocalShard,
  type RecordState,
  readState,
  Unavailable,
  type Update,
} from "../../db/api.ts";
import { present } from "../../kernel/assert.ts";
import { fail } from "./arguments.ts";
import type { Decision, Step } from "./key-commands/step.ts";
import { KEY_COMMANDS, stepOf } from "./key-commands/table.ts";
import type { Call, ShardCalls } from "./plans.ts";
import { errorReply, setNxNotAlone } from "./refusals.ts";
import { isError, REPLY_BYTES_MAX, type Reply, sizeOf } from "./replies.ts";
import { REPLY_COPIES, Room } from "./room.ts";

export { runCommands } from "./programs/runner.ts";

// Runs calls at a replica of their shard. An error of one call is that call's reply, as in Redis.

/** Once the replies to reads have this size, the other reads are left to another request. */
const READ_BYTES = 2 ** 20;

/** Replies at least to the first call. Rejects if this replica can't serve the calls, so that another holder is tried. */
export async function runReads(local: LocalShard, context: Context, { bucket, calls }: ShardCalls): Promise<Reply[]> {
  let bytes = 0;
  // Each reply is made as soon as its record is read, so that the records aren't all in memory together.
  const replyTo = async (call: Call, at: number): Promise<Reply | undefined> => {
    const isWanted = (): boolean => at === 0 || bytes < READ_BYTES;
    const record = await readState(local, context, { bucket, key: call.key }, isWanted);
    if (!record || !isWanted()) return undefined;
    const reply = replyOf(local, call, record);
    bytes += sizeOf(reply);
    return reply;
  };
  const replies = await Promise.all(calls.map(replyTo));
  const gap = replies.indexOf(undefined);
  return (gap < 0 ? replies : replies.slice(0, gap)) as Reply[];
}

function replyOf(local: LocalShard, call: Call, record: RecordState): Reply {
  try {
    return stepOf(call).decide(record).reply;
  } catch (error) {
    return errorReply(error, local.env);
  }
}

/** Rejects if nothing was written because this replica is unavailable, or because an atomic call was refused. */
export function runWrites(local: LocalShard, context: Context, request: ShardCalls): Promise<Reply[]> {
  const room = new Room(local.env, REPLY_COPIES);
  return applyCalls(local, context, request, room).finally(() => room.release());
}

async function applyCalls(local: LocalShard, context: Context, request: ShardCalls, room: Room): Promise<Reply[]> {
  const { bucket, calls, isAtomic, needsMajority } = request;
  const replies: Reply[] = calls.map(() => null);
  const updates = calls.map((call, at) => updateOf(local, context, bucket, call, { replies, room }, at));
  if (needsMajority && updates.some(({ creates }) => creates)) {
    if (calls.length > 1) throw setNxNotAlone();
    await createByMajority(local, context, bucket, present(updates[0], "there is a call"));
    return replies;
  }
  const { results, unmet } = await applyUpdates(local, context, { bucket, updates, isAtomic });
  if (results.every((result) => result instanceof Unavailable)) throw results[0];
  return results.map((result, at) => {
    const reply = replies[at] ?? null;
    if (result instanceof Error) return errorReply(result, local.env);
    return unmet && updates[at]?.ops && !isError(reply) ? errorReply(unmet, local.env) : reply;
  });
}

/** The update puts its reply into `replies`. After an error of the command, it writes nothing. It is refused if its reply
 *  finds no room, because a write can't be repeated as a read can. */
function updateOf(
  local: LocalShard,
  context: Context,
  bucket: string,
  call: Call,
  { replies, room }: { readonly replies: Reply[]; readonly room: Room },
  at: number,
): Update & Pick<Step, "creates"> {
  const { key } = call;
  let step: Step;
  try {
    step = stepOf(call);
    if (step.showsValue) context.caller.mustRecord("read", bucket, key);
  } catch (error) {
    const reply = errorReply(error, local.env);
    step = { ops: KEY_COMMANDS.get(call.name)?.isWrite ? [] : null, decide: () => ({ reply }) };
  }
  const decide: Update["decide"] = (record) => {
    const mayBeLarge = step.showsValue || !step.ops;
    const earlierBytes = mayBeLarge ? sizeOf(replies.slice(0, at)) : 0;
    let decision: Decision;
    try {
      if (earlierBytes > REPLY_BYTES_MAX)
        fail(`the replies of this transaction already have ${REPLY_BYTES_MAX} bytes: send this command by itself`);
      decision = step.decide(record);
    } catch (error) {
      decision = { reply: errorReply(error, local.env) };
    }
    if (mayBeLarge) room.mustGrow(earlierBytes + sizeOf(decision.reply));
    replies[at] = decision.reply;
    return decision.change ?? null;
  };
  const { ops, showsValue = false, setsTtl = false, creates = false } = step;
  return { key, ops, isRead: ops === null || showsValue, setsTtl, creates, decide };
}
