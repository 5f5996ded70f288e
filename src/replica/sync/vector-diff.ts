import type { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { Reader, utf8, Writer } from "../../kernel/bytes.ts";
import { fnv1a } from "../../kernel/hashing.ts";
import { type ActorId, type NodeId, parseActorId } from "../../kernel/ids.ts";
import type { RunTable } from "../rows/run-table.ts";

// Transfers a peer's version vectors as a difference from this node's. The request has one digest for the earlier runs
// of each writer. The response omits the runs whose digest matches, and names each other run once, not once for each
// partition. This needs no agreement on which runs have ended, so it also works while a member is down.

/** Limits the size of a request. The earlier runs of further writers are sent in full. */
const DIGESTS_MAX = 512;
/** A run takes some 200 bytes. */
const RUNS_PER_PAGE = 2_048;

function writersIn({ writers }: RunTable, only: readonly NodeId[] | undefined): NodeId[] {
  return only ? writers.filter((node) => only.includes(node)) : writers;
}

function tagOf(node: NodeId): number {
  return fnv1a(utf8(node));
}

export class VectorDiffRequest {
  readonly bytes: Uint8Array;
  readonly #table: RunTable;
  readonly #only: readonly NodeId[] | undefined;
  /** This node's vectors, as they were when the request was built. */
  readonly #vectors: readonly VersionVector[];
  /** For each digest: its writer, and the time before which the runs began. */
  readonly #offered: readonly (readonly [NodeId, number])[];

  /** @param only limits the request to the runs of these nodes. For other nodes, the result has this node's own
   *  seqs. */
  constructor(table: RunTable, only?: readonly NodeId[]) {
    this.#table = table;
    this.#only = only;
    this.#vectors = table.vectors();
    const { actors } = table;
    this.#offered = writersIn(table, only)
      .filter((node) => actors.runsOf(node).length > 1)
      .sort((a, b) => actors.runsOf(b).length - actors.runsOf(a).length)
      .slice(0, DIGESTS_MAX)
      .map((node) => [node, actors.startAt(table.runsOf(node).at(-1) as number)]);
    const out = new Writer();
    for (const [node, beforeMs] of this.#offered)
      out.uint(tagOf(node)).uint(beforeMs).uint(table.digestBefore(node, beforeMs));
    this.bytes = out.finish();
  }

  /** The peer's vectors, by partition. Throws InputError if the response is malformed.
   *  @param pages the whole response, or its pages. Pages are made at different times, so their result is only an
   *  approximation. */
  read(pages: readonly Uint8Array[]): VersionVector[] {
    const { actors, partitions } = this.#table;
    const sharedBeforeMs = new Map(this.#offered);
    const listed = new Map<ActorId, number[]>();
    for (const input of pages.map((page) => new Reader(page))) {
      for (const [node] of this.#offered) if (input.u8() !== 1) sharedBeforeMs.delete(node);
      while (input.left > 0) {
        const actor: ActorId = parseActorId(input.text());
        const seqs: number[] = [];
        if (listed.has(actor)) throw new InputError("bad-frame", "a peer's vectors name a run twice");
        while (seqs.length < partitions) seqs.push(input.uint());
        listed.set(actor, seqs);
      }
    }
    actors.addAll(listed.keys());
    const replaced = [...(this.#only ?? actors.nodes())].flatMap((node) =>
      actors.runsOf(node).filter((number) => actors.startAt(number) >= (sharedBeforeMs.get(node) ?? 0)),
    );
    const peerSeqs = replaced.map((number) => listed.get(actors.actorAt(number)));
    return this.#vectors.map((vector, partition) => {
      const changes = new Map<ActorId, number>();
      for (const [at, number] of replaced.entries()) {
        const seq = peerSeqs[at]?.[partition] ?? 0;
        if (seq !== vector.seqAt(actors, number)) changes.set(actors.actorAt(number), seq);
      }
      return vector.with(changes);
    });
  }
}

/** Builds the whole response to a vector request. Throws InputError if the request is malformed. */
export function answerVectors(table: RunTable, request: Uint8Array, only?: readonly NodeId[]): Uint8Array {
  const out = new Writer();
  return withRuns(out, table, compareDigests(table, request, out, only));
}

/** Builds the page of a response that begins with the runs that started at `fromMs`. `nextMs` is null for the last
 *  page. */
export function answerVectorsPage(
  table: RunTable,
  request: Uint8Array,
  fromMs: number,
): { readonly page: Uint8Array; readonly nextMs: number | null } {
  const out = new Writer();
  const startOf = (number: number): number => table.actors.startAt(number);
  const runs = compareDigests(table, request, out)
    .filter((number) => startOf(number) >= fromMs)
    .sort((a, b) => startOf(a) - startOf(b));
  const next = runs.slice(RUNS_PER_PAGE).find((number) => startOf(number) > fromMs);
  const nextMs = next === undefined ? null : startOf(next);
  const inPage = runs.filter((number) => nextMs === null || startOf(number) < nextMs);
  return { page: withRuns(out, table, inPage), nextMs };
}

/** Writes for each digest of the request whether it matches. Returns the numbers of the runs that no matching digest
 *  covers. */
function compareDigests(table: RunTable, request: Uint8Array, out: Writer, only?: readonly NodeId[]): number[] {
  const writers = writersIn(table, only);
  const byTag = new Map(writers.map((node) => [tagOf(node), node]));
  const sharedBeforeMs = new Map<NodeId, number>();
  for (let input = new Reader(request), digests = 1; input.left > 0; digests++) {
    if (digests > DIGESTS_MAX) throw new InputError("bad-frame", `a request has more than ${DIGESTS_MAX} digests`);
    const node = byTag.get(input.uint());
    const beforeMs = input.uint();
    const digest = input.uint();
    const isShared = node !== undefined && table.digestBefore(node, beforeMs) === digest;
    if (isShared) sharedBeforeMs.set(node, beforeMs);
    out.u8(Number(isShared));
  }
  return writers.flatMap((node) =>
    table.runsOf(node).filter((number) => table.actors.startAt(number) >= (sharedBeforeMs.get(node) ?? 0)),
  );
}

function withRuns(out: Writer, table: RunTable, runs: readonly number[]): Uint8Array {
  for (const number of runs) {
    out.text(table.actors.actorAt(number));
    for (const seq of table.seqsAt(number)) out.uint(seq);
  }
  return out.finish();
}
