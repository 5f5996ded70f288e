import { type Add, type Dot, dotKey, lastSeq, namesSomething, type Row } from "../../crdt/index.ts";
import { settlesSome } from "../core/conflicts/policy.ts";
import { present } from "../kernel/assert.ts";
import type { ActorId } from "../kernel/ids.ts";
import { type ClientWrite, type Program, type ProgramRows, RefusedItem, type WriteResult } from "./api.ts";
import { mayMissShares } from "./escrow/moved-shares.ts";
import { mayNeedShares } from "./escrow/share-transfers.ts";
import { type ExpiryFilter, withEnd } from "./expiry/expiry-filter.ts";
import { checkRequest } from "./limits/admission.ts";
import type { ForwardedReads } from "./read/forwarded-reads.ts";
import { withSettledSeen } from "./resolver/settled-context.ts";
import type { Parts, ReplicaOptions } from "./wiring.ts";
import { hasMissingWrites, writeAgain } from "./write/causal-wait.ts";
import type { Accepted } from "./write/jobs.ts";

// The write path for clients, from admission control to the commit pipeline.

type Options = Pick<ReplicaOptions, "owners" | "config" | "policies">;
type Results = (Accepted | Error)[];

/** Takes clients' writes into a replica: admission, then escrow shares and waiting if the write needs them, then the
 *  pipeline. */
export class ClientWrites {
  readonly #options: Options;
  readonly #parts: Parts;
  readonly #forwardedReads: ForwardedReads;

  constructor(options: Options, parts: Parts, forwardedReads: ForwardedReads) {
    this.#options = options;
    this.#parts = parts;
    this.#forwardedReads = forwardedReads;
  }

  #admit(request: ClientWrite): void {
    const { owners, config } = this.#options;
    owners.mustServe(request.bucket);
    owners.keys.mustHaveSome();
    checkRequest(request, config.limits);
    this.#parts.room.admit(request);
  }

  readonly #mayMissResolution = ({ bucket, key, seen, settles }: ClientWrite): boolean =>
    seen !== "blind" && !settles && settlesSome(this.#options.policies.of(bucket, key));

  async #write(sent: readonly ClientWrite[], isAtomic: boolean): Promise<Results> {
    const { escrow, pipeline, ofNode, store } = this.#parts;
    const requests = sent.some(this.#mayMissResolution)
      ? await Promise.all(
          sent.map((request) =>
            this.#mayMissResolution(request) ? withSettledSeen(store, pipeline, request) : request,
          ),
        )
      : sent;
    if (ofNode.clockCheck.isPending)
      await ofNode.clockCheck.admit(requests, this.#options.owners.ttls, (request) => pipeline.rows.read(request));
    if (this.#forwardedReads.hasAny()) await this.#forwardedReads.arrived(requests);
    const results = await escrow.write(requests, isAtomic);
    return hasMissingWrites(results) ? this.#writeAgain(requests, isAtomic, results) : results;
  }

  #writeAgain(requests: readonly ClientWrite[], isAtomic: boolean, results: Results): Promise<Results> {
    const { escrow, waiting } = this.#parts;
    return writeAgain((late) => escrow.write(late, isAtomic), waiting, { requests, isAtomic, results });
  }

  async write(request: ClientWrite): Promise<WriteResult> {
    this.#admit(request);
    const mayWait = this.#forwardedReads.hasAny() || this.#parts.ofNode.clockCheck.isPending;
    const isPlain = !mayWait && !mayNeedShares(request) && !mayMissShares(request) && !this.#mayMissResolution(request);
    let results = await (isPlain ? this.#parts.pipeline.write([request]) : this.#write([request], false));
    if (isPlain && hasMissingWrites(results)) results = await this.#writeAgain([request], false, results);
    const [result] = results;
    if (result instanceof Error) throw result;
    return resultOf(present(result, "one request has one result"), this.#parts.expiryFilter);
  }

  async writeAll(requests: readonly ClientWrite[], isAtomic: boolean): Promise<(WriteResult | Error)[]> {
    const refused = new Map<number, Error>();
    const admitted = requests.filter((request, i) => {
      try {
        this.#admit(request);
        return true;
      } catch (error) {
        if (!(error instanceof Error)) throw error;
        refused.set(i, error);
        return false;
      }
    });
    const [first] = refused;
    if (isAtomic && first) return requests.map(() => new RefusedItem(...first));
    const results = (admitted.length > 0 ? await this.#write(admitted, isAtomic) : []).values();
    return requests.map((_, i) => {
      const result = refused.get(i) ?? present(results.next().value, "each accepted request has a result");
      if (result instanceof Error) return result;
      return (result.isPacked ? packedResultOf : resultOf)(result, this.#parts.expiryFilter);
    });
  }

  async runProgram({ keys, mayLoad, run }: Program): Promise<WriteResult[]> {
    const { escrow, expiryFilter, ofNode } = this.#parts;
    for (const { bucket } of keys) this.#options.owners.mustServe(bucket);
    // Nobody knows yet whether the program sets a TTL.
    if (keys.length > 0 && ofNode.clockCheck.isPending) await ofNode.clockCheck.waitForComparison();
    if (this.#forwardedReads.hasAny())
      await this.#forwardedReads.arrived(keys.map((key) => ({ ...key, seen: "blind" })));
    const admitting = (rows: ProgramRows): ProgramRows => ({
      ...rows,
      write: (request) => {
        this.#admit(request);
        rows.write(request);
      },
    });
    const writes = await escrow.runProgram({
      keys,
      // Without keys, the checks above have not been made.
      mayLoad: (key) => keys.length > 0 && !this.#forwardedReads.has(key) && mayLoad(key),
      run: (rows) => run(admitting(rows)),
    });
    return writes.map(({ accepted }) => resultOf(accepted, expiryFilter));
  }
}

/** Like `resultOf`, but the result keeps neither its row nor the removed dots in memory. */
function packedResultOf(accepted: Accepted, expiryFilter: ExpiryFilter): WriteResult {
  const nowMs = expiryFilter.nowMs();
  const { row: _row, removed: _removed, ...rest } = resultOf(accepted, expiryFilter);
  return {
    ...rest,
    get row(): WriteResult["row"] {
      return expiryFilter.show(accepted.row, nowMs).row;
    },
    get removed(): readonly Dot[] {
      return resultOf(accepted, expiryFilter).removed ?? [];
    },
  };
}

/** Turns an accepted write into the result that its caller gets. */
function resultOf(
  { place, entry, row, digest, vector, contextVector, hiddenDots }: Accepted,
  expiryFilter: ExpiryFilter,
): WriteResult {
  const repeated = entry && !("adds" in entry) ? entry : null;
  const written = entry && "adds" in entry ? entry : null;
  const dots: Dot[] = [];
  if (written) addDots(dots, written.actor, written.first, lastSeq(written));
  if (repeated)
    for (const { actor, first, last } of repeated.duplicates.toReversed()) addDots(dots, actor, first, last);
  const removed = written?.removes ?? repeated?.duplicates.flatMap((duplicate) => duplicate.removed) ?? [];
  const shown = expiryFilter.show(row);
  const result = {
    row: shown.row,
    keyHash: place.keyHash,
    digest: shown.row === row ? digest : undefined,
    partition: place.partition,
    dots:
      row === shown.row || (written?.adds.length === 1 && written.adds.every(isOfContest))
        ? dots
        : dots.filter((dot) => !isTombstoneInUse(row, dot)),
    removed: hiddenDots ? removed.filter((dot) => !hiddenDots.has(dotKey(dot))) : removed,
    isRepeated: repeated !== null,
    stamp: written?.stamp ?? null,
    vector,
    contextVector,
  };
  return withEnd(result, shown);
}

/** A response must not name such a dot in a context, because the next write with that context would remove the
 *  tombstone. No context is made of a write that has only a bid or an award, and its contender needs the dot. */
function isTombstoneInUse({ cells }: Row, dot: Dot): boolean {
  const content = cells.get(dotKey(dot))?.content;
  return content?.kind === "tombstone" && namesSomething(content);
}

function isOfContest({ content }: Add): boolean {
  return content.kind === "tombstone" && (content.bid ?? content.award) !== undefined;
}

function addDots(dots: Dot[], actor: ActorId, first: number, last: number): void {
  for (let seq = first; seq <= last; seq++) dots.push({ actor, seq });
}
