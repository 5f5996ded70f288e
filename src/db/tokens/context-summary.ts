import { lastDots, type Row, type VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Reader, Writer } from "../../kernel/bytes.ts";
import { type ActorId, startOfActor } from "../../kernel/ids.ts";
import {
  type PartitionSeen,
  randomOfActor,
  START_BITS_MODULUS,
  Unavailable,
  type VectorSummaries,
} from "../../replica/api.ts";
import { readSeen, writeSeen } from "./vector-codec.ts";

// The context of a record whose values are from too many runs to list. A vector summary stands for what the earlier
// runs had written to the record's partition before the record was read. The reader has seen each of those values, or
// it was removed already. replica/types/vector-summary.ts explains summaries, with an example.

export type ContextSummaries = Pick<VectorSummaries, "ofPartition" | "inPartition">;

/** @param read the row's partition, with a vector that covers no write which the row is missing */
export function writeContextSummary(out: Writer, summaries: ContextSummaries, row: Row, read: PartitionSeen): void {
  const { summary, covered } = summaries.ofPartition(read);
  const listed = new Map<ActorId, number>();
  for (const dot of lastDots(row))
    if (!covered.covers(dot)) listed.set(dot.actor, Math.max(dot.seq, listed.get(dot.actor) ?? 0));
  writeSeen(out.uint(read.partition), [summary]);
  out.uint(listed.size);
  for (const [actor, seq] of listed)
    out
      .uint(randomOfActor(actor))
      .uint(startOfActor(actor) % START_BITS_MODULUS)
      .uint(seq);
}

/** Throws Unavailable if this node is missing entries of the summary, and InputError `bad-context` if it has others. */
export function readContextSummary(input: Reader, summaries: ContextSummaries): VersionVector {
  const partition = input.uint();
  const [summary] = readSeen(input);
  if (!summary) throw new InputError("bad-context", "this Starling-Context is malformed");
  const listed = Array.from({ length: input.count(3) }, () => {
    return { random: input.uint(), startBits: input.uint(), seq: input.uint() };
  });
  const vector = summaries.inPartition(partition, summary, listed);
  if (vector === "behind")
    throw new Unavailable(
      "catching-up",
      "this node is missing values that Starling-Context covers, so nothing was written: retry, or use another node",
    );
  if (vector === "differs")
    throw new InputError(
      "bad-context",
      "old writes have arrived since this Starling-Context was issued, and this node can't tell them from those that you saw: read the record again, and send the new context",
    );
  return vector;
}
