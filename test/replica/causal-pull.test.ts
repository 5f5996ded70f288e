import { expect, it } from "vitest";
import { decodeEntry, type Entry, encodeEntry, receiveEntry } from "../../crdt/index.ts";
import { emptyPartition } from "../../crdt/partition.ts";
import { type ActorId, makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { sizesOf } from "../../src/kernel/memory-sizes.ts";
import { CausalPull, type FetchPage, newPages } from "../../src/replica/sync/causal-pull.ts";

const [A, B] = ["a", "b"].map((node) => makeActorId(parseNodeId(node), 1, 1)) as [ActorId, ActorId];
const stamp = { hlc: { ms: 1, counter: 0 }, author: "a", suspect: false };

function entry(actor: ActorId, first: number, more: Partial<Entry> = {}): Uint8Array {
  const adds = [{ path: [], content: { kind: "flag" } }];
  return encodeEntry({ actor, first, bucket: "b", key: "k", adds, removes: [], stamp, ...more } as Entry);
}

const after = (actor: ActorId, seq: number): Partial<Entry> => ({ after: { actor, seq } });

/** Delivers a page to a replica of one partition. Returns the entries in the order in which they were applied. */
async function delivered(page: readonly Uint8Array[], fetch: FetchPage): Promise<string[]> {
  const state = emptyPartition();
  const applied: string[] = [];
  const apply = (_: number, { actor, first }: Entry): void => {
    state.vector.rise(actor, first);
    applied.push(`${actor[0]}${first}`);
  };
  const takeEntries = async (bodies: readonly Uint8Array[]) => {
    for (const body of bodies)
      expect(receiveEntry({ state: () => state, stateNow: () => state, apply }, 0, decodeEntry(body))).toBe("applied");
    return { gaps: [] };
  };
  const host = { partitions: [{ state }], partition: () => ({ state }), takeEntries };
  await new CausalPull(host as never, fetch, newPages(sizesOf())).deliver(0, page);
  return applied;
}

it("merges two actors that take turns, and fetches each page once", async () => {
  const ofB = [entry(B, 1, after(A, 1)), entry(B, 2, after(A, 2)), entry(B, 3, after(A, 3))];
  const requests: number[] = [];
  const fetch: FetchPage = async (_, __, from) => {
    requests.push(from);
    return ofB.slice(from - 1, from + 1);
  };
  const page = [entry(A, 1), entry(A, 2, after(B, 1)), entry(A, 3, after(B, 2)), entry(A, 4, after(B, 3))];
  expect(await delivered(page, fetch)).toEqual(["a1", "b1", "a2", "b2", "a3", "b3", "a4"]);
  expect(requests).toEqual([1, 3]);
});

it.each<[string, Uint8Array[]]>([
  ["nothing", []],
  ["a later entry", [entry(B, 2)]],
  ["another actor's entry", [entry(A, 3)]],
  ["an entry that waits for its own dependent", [entry(B, 1, after(A, 2))]],
])("stops before an entry for whose dependency the peer sends %s", async (_, response) => {
  const page = [entry(A, 1), entry(A, 2, after(B, 2)), entry(A, 3)];
  expect(await delivered(page, async () => response)).toEqual(["a1"]);
});

it("stops if the peer sends the same page again and again", async () => {
  expect(await delivered([entry(A, 1, after(B, 2))], async () => [entry(B, 1)])).toEqual(["b1"]);
});

it("refuses a dependency whose group names a partition that doesn't exist", async () => {
  const group = { first: 1, last: 1, elsewhere: [{ partition: 7, first: 1, last: 1 }] };
  const delivery = delivered([entry(A, 1, after(B, 1))], async () => [entry(B, 1, { group })]);
  await expect(delivery).rejects.toMatchObject({ slug: "bad-entry" });
});
