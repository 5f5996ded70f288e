import { EVERYWHERE, type Shard, shardsOfBucket } from "../../../../cluster/placement/shard-map.ts";
import { fromUtf8, utf8 } from "../../../../core/kernel/bytes.ts";
import { RawJson, type View } from "../../../../db/values/json.ts";
import { baseHeaders } from "../../handler/api.ts";
import { readBody } from "../../request/body.ts";
import { linesOf, OF_NODE } from "../../request/lines.ts";
import { integerOf, parseQuery } from "../../request/request.ts";
import { type Addressed, type Answer, callWith, responseOf } from "../carried.ts";
import { jsonAnswer, mustBeAnswered } from "../json-calls.ts";
import type { ShardCalls } from "../shard-calls.ts";
import type { Way } from "../way.ts";

const NDJSON = "application/x-ndjson";
const POLICY = { bytes: 4_096, slug: "body-too-large", setting: "of this call" } as const;
/** A line has a record's value twice. */
const LINE_BYTES_MAX = 2 ** 27;

type Tally = Record<string, number | boolean>;
interface Sums {
  readonly open: Tally;
  readonly past: Tally;
}

/** Each shard's holder tries the policy on its own conflicts and journal, and the tallies add up. */
export const simulating: Way = (calls, asked, state) => {
  const shards = shardsOfBucket(state, asked.named);
  return shards[0] === EVERYWHERE ? null : simulate(calls, asked, shards);
};

async function simulate(calls: ShardCalls, asked: Addressed, shards: readonly Shard[]): Promise<Answer> {
  const { call } = asked;
  for (const shard of shards.slice(0, 1)) calls.router.mustBeAllowed(shard, call);
  const each = callWith(call, { headers: { accept: NDJSON }, body: await readBody(call, POLICY) });
  const found = differences(calls, { ...asked, call: each }, shards);
  // What is wrong with the request shows at the first shard.
  let next = await found.next();
  if (!(call.headers.get("accept") ?? "").includes(NDJSON)) {
    const limit = integerOf(parseQuery(call.search), "limit", { min: 0, max: 1_000, otherwise: 20 });
    const changes: View[] = [];
    for (; !next.done; next = await found.next()) if (changes.length < limit) changes.push(new RawJson(next.value));
    return jsonAnswer(calls.api, call, { ...next.value, changes });
  }
  const body = new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        controller.enqueue(utf8(`${next.done ? JSON.stringify(next.value) : next.value}\n`));
        if (next.done) controller.close();
        else next = await found.next();
      },
      cancel: async () => void (await found.return({ open: {}, past: {} })),
    },
    { highWaterMark: 0 },
  );
  return new Response(body, { headers: { ...baseHeaders(calls.api, call), "content-type": NDJSON } });
}

/** Yields the lines of all shards' differences, and returns the sum of their last lines. */
async function* differences(
  calls: ShardCalls,
  asked: Addressed,
  shards: readonly Shard[],
): AsyncGenerator<string, Sums> {
  let sums: Sums = { open: {}, past: {} };
  for (const shard of shards) {
    const answer = await calls.ask(shard, asked, { mayRepeat: true });
    await mustBeAnswered(answer);
    let last: string | null = null;
    for await (const lines of linesOf(responseOf(answer).body ?? new ReadableStream(), LINE_BYTES_MAX, OF_NODE))
      for (const { bytes } of lines) {
        if (last !== null) yield last;
        last = bytes && fromUtf8(bytes);
      }
    const told: Sums = JSON.parse(last ?? "");
    sums = { ...told, open: added(sums.open, told.open), past: added(sums.past, told.past) };
  }
  return sums;
}

function added(sum: Tally, one: Tally): Tally {
  const entries = Object.entries(one).map(([name, value]) =>
    typeof value === "boolean" ? [name, value && sum[name] !== false] : [name, value + Number(sum[name] ?? 0)],
  );
  return Object.fromEntries(entries);
}
