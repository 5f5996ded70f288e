import { z } from "zod";
import { compareHlc, type Op, type Row } from "../../../../crdt/index.ts";
import { fromUtf8, utf8 } from "../../../kernel/bytes.ts";
import { DELETION_KEYS } from "../../../kernel/device-mark-keys.ts";
import { nodeOfActor } from "../../../kernel/ids.ts";
import { type Coverage, type Cutoff, cutoffSchema } from "./cutoffs.ts";
import { scopeSchema } from "./scope.ts";

// The stored form of a deletion job: a map under a hidden key of the job's bucket, in each shard concerned. It is replicated, encrypted and
// kept in its home like any record. Each field has one writer, so the record has no conflicts.
//
//   job            the definition, by the first node
//   cutoff/ACTOR   what a node had accepted when it learned of the job
//   deleted/NODE   how many records the node has deleted
//   end/NODE       the outcome

/** How long the record of a finished job is kept. */
export const KEPT_MS: number = 7 * 86_400_000;

const ID = /^delete-([0-9a-f]{16})-([a-z0-9._-]{1,64})$/;

/** The id names the bucket, so that any node can find the job.
 *  @param random 16 hex digits */
export function makeJobId(random: string, bucket: string): string {
  return `delete-${random}-${bucket}`;
}

/** The bucket of a job, and the prefix of its records' keys. Null if this is not the id of a job. */
export function recordsOfJob(id: string): { readonly bucket: string; readonly prefix: string } | null {
  const [, random, bucket] = ID.exec(id) ?? [];
  return bucket === undefined ? null : { bucket, prefix: `${DELETION_KEYS}${random}/` };
}

const definitionSchema = z.object({
  scope: scopeSchema,
  /** The number of shards that have a record of the job. */
  parts: z.int(),
  by: z.object({ author: z.string(), requestId: z.string().exactOptional(), reason: z.string().exactOptional() }),
  startedMs: z.number(),
  firstNode: z.string(),
  /** The owners at the start, and former owners that still had writes to hand over. */
  writers: z.array(z.string()),
  /** What the first node had at the start. */
  atStart: z.array(cutoffSchema),
  /** False below the feature `deletionJobs`: then only `atStart` is covered. */
  takesCutoffs: z.boolean(),
  /** Where the cutoffs are valid: the cluster's id, the shard's number, and the version in which the bucket's last move began. */
  origin: z.object({ cluster: z.string(), shard: z.int(), lastMove: z.int() }),
});
export type Definition = z.infer<typeof definitionSchema>;

/** If several nodes have ended a job, the first of these outcomes counts. */
const OUTCOMES = ["done", "cancelled", "failed"] as const;
const endSchema = z.object({ state: z.enum(OUTCOMES), atMs: z.number(), problem: z.string().exactOptional() });
export type End = z.infer<typeof endSchema>;

export interface Job extends Definition {
  /** Both by node. */
  readonly cutoffs: ReadonlyMap<string, Cutoff>;
  readonly deleted: ReadonlyMap<string, number>;
  /** Set once a node has swept while it waited for an owner. True if those deletes have met the bucket's default write level. */
  readonly swept: boolean | undefined;
  readonly end: End | undefined;
}

export const assign = {
  definition: (definition: Definition): Op => assignment(["job"], definition),
  cutoff: (cutoff: Cutoff): Op => assignment(["cutoff", cutoff.actor], cutoff),
  deleted: (node: string, records: number): Op => assignment(["deleted", node], records),
  swept: (node: string, isDurable: boolean): Op => assignment(["swept", node], isDurable),
  end: (node: string, end: End): Op => assignment(["end", node], end),
};

function assignment(path: readonly string[], value: unknown): Op {
  return { path, slot: { op: "assign", contentType: "application/json", bytes: utf8(JSON.stringify(value)) } };
}

/** Null if the definition has expired, or has not arrived yet. */
export function jobIn({ cells }: Row): Job | null {
  const newestFirst = [...cells.values()].sort((a, b) => compareHlc(b.stamp.hlc, a.stamp.hlc));
  const fields = <T>(field: string, schema: z.ZodType<T>): [name: string, value: T][] =>
    newestFirst.flatMap(({ path: [first, name = ""], content }): [string, T][] =>
      first === field && content.kind === "register" ? [[name, schema.parse(JSON.parse(fromUtf8(content.bytes)))]] : [],
    );
  const definition = fields("job", definitionSchema)[0]?.[1];
  if (!definition) return null;
  const ends = fields("end", endSchema).map(([, end]) => end);
  return {
    ...definition,
    // A node that has lost its disk may record a second cutoff. The older one counts.
    cutoffs: new Map(fields("cutoff", cutoffSchema).map(([, cutoff]) => [nodeOfActor(cutoff.actor), cutoff])),
    deleted: new Map(fields("deleted", z.int())),
    swept: fields("swept", z.boolean())[0]?.[1],
    end: OUTCOMES.flatMap((outcome) => ends.filter(({ state }) => state === outcome))[0],
  };
}

/** @param owners the current owners of the shard */
export function coverageOf({ atStart, writers, cutoffs, takesCutoffs }: Job, owners: readonly string[]): Coverage {
  const gone = takesCutoffs ? writers.filter((node) => !owners.includes(node)) : [];
  // A later entry replaces an earlier one of the same node.
  return new Map<string, Cutoff | "all">([
    ...atStart.map((cutoff) => [nodeOfActor(cutoff.actor), cutoff] as const),
    ...gone.map((node) => [node, "all"] as const),
    ...cutoffs,
  ]);
}

export function withoutCutoff({ cutoffs, takesCutoffs }: Job, owners: readonly string[]): string[] {
  return takesCutoffs ? owners.filter((node) => !cutoffs.has(node)) : [];
}
