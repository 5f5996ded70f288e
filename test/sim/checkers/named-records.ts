import { dotKey } from "../../../crdt/index.ts";
import type { DiskState, Written } from "./disk-state.ts";
import { isCovered } from "./disk-state.ts";
import type { Excuses } from "./excuses.ts";
import type { KeyId, Violations } from "./history.ts";
import type { Ledger } from "./ledger.ts";
import { resetsCarriedBy } from "./lost-resets.ts";
import { carriedByShares, lostWithShares } from "./lost-shares.ts";
import { sameSet } from "./naive.ts";
import { type Copy, type NamedRequest, NamedTwin } from "./named.ts";

/** A request as its client knows it. */
export interface SentRequest {
  readonly request: NamedRequest;
  /** It was told that the request counted. */
  readonly isDone: boolean;
  /** The simulated time of its first attempt. */
  readonly firstMs?: number;
}

/** What a node shows of a record: several values where they are in conflict, none where it is absent. */
export interface ShownRecord {
  readonly node: string;
  readonly values: readonly unknown[];
}

/** A record shows what the twin says, of all requests that some disk still has. */
export function checkNamed(
  id: KeyId,
  sent: readonly SentRequest[],
  shown: readonly ShownRecord[],
  ledger: Ledger,
  violations: Violations,
): void {
  const taken = takenOf(id, sent, ledger);
  const { twin, copies } = taken;
  for (const text of twin.wrong) violations.add("one request, one value", `${id}: ${text}`);
  checkCounted(id, sent, copies, violations);
  if (shown.length === 0) return;
  const node = shown[0]?.node ?? "";
  const kept = keptOf(copies, node, ledger);
  const sum = sumOf(id, taken, node, ledger, violations.excuses);
  for (const record of shown) {
    const problem = differenceOf(twin.shown(kept), kept, sum, record.values);
    if (problem === null) continue;
    const lost = lostDuplicates(copies, kept);
    const resets = resetsCarriedBy(keptWrites(id, node, ledger), copies);
    const cancelled = twin.sum(kept) - twin.sum([...kept, ...resets.map(({ carried }) => carried)]);
    const { excuses } = violations;
    const isExcused =
      (differenceOf(twin.shown(kept, new Set(lost.values())), kept, sum, record.values) === null &&
        lost.keys().every((write) => excuses.forLost("duplicate-not-removed", write))) ||
      (differenceOf(twin.shown(kept), kept, sum - cancelled, record.values) === null &&
        resets.every(({ reset }) => excuses.forLost("increment-carries-lost-reset", reset)));
    if (!isExcused) violations.add("one request, one value", `${id} at ${record.node}: ${problem}`);
  }
}

/** The copies that no disk has, of requests of which another copy is kept. */
function lostDuplicates(copies: Taken["copies"], kept: readonly Copy[]): Map<Written, Copy> {
  const requests = new Set(kept.map(({ request }) => request));
  return new Map([...copies].filter(([, copy]) => !kept.includes(copy) && requests.has(copy.request)));
}

interface Taken {
  readonly twin: NamedTwin;
  readonly copies: ReadonlyMap<Written, Copy>;
}

/** All that nodes took, in the order in which they did. */
function takenOf(id: KeyId, sent: readonly SentRequest[], ledger: Ledger): Taken {
  const requests = new Map(sent.map((one) => [one.request.name, one]));
  const twin = new NamedTwin();
  const copies = new Map<Written, Copy>();
  for (const write of ledger.byKey.get(id) ?? []) {
    const { request, firstMs } = requests.get(nameOf(write)) ?? {};
    if (!request) continue; // what nodes write by themselves changes nothing that a client sees
    const here = new Set([...write.here].flatMap((other) => copies.get(other) ?? []));
    const replaced = replacedBy(write);
    const copy = { request, here, lacksSome: lacksSome(write), replaced, spared: sparedBy(write, replaced, firstMs) };
    copies.set(write, copy);
    twin.take(copy);
  }
  return { twin, copies };
}

const nameOf = ({ entry }: Written): string => entry.stamp.reason ?? "";

function replacedBy({ here, removes }: Written): Set<string> {
  return new Set([...here].filter(({ cells }) => cells.keys().some((dot) => removes.has(dot))).map(nameOf));
}

/** A retry may leave what is newer than its first attempt, in truth or by the nodes' clocks. It must replace all else. */
function sparedBy(retry: Written, replaced: ReadonlySet<string>, firstMs: number | undefined): Set<string> {
  if (firstMs === undefined) return new Set();
  const firstStampMs = retry.entry.stamp.hlc.ms - (retry.atMs - firstMs);
  const here = [...retry.here];
  const newer = here.filter(({ atMs, entry }) => atMs > firstMs || entry.stamp.hlc.ms > firstStampMs).map(nameOf);
  return new Set(newer).difference(replaced);
}

/** Did somebody remove what hadn't come to this node? */
function lacksSome({ here }: Written): boolean {
  const known = new Set(
    [...here].flatMap(({ cells, entry }) => [...cells.keys(), dotKey({ actor: entry.actor, seq: entry.first })]),
  );
  return [...here].some(({ removes }) => [...removes].some((dot) => !known.has(dot)));
}

/** A node that doesn't hold a shard shows what the holders have. */
function diskBehind(node: string, ledger: Ledger): DiskState {
  return ledger.disk(ledger.hasDisk(node) ? node : (ledger.disks.nodes[0] ?? node));
}

/** All disks have the same by now: a write whose last copy was destroyed is on none. */
function keptOf(copies: Taken["copies"], node: string, ledger: Ledger): Copy[] {
  const { vectors } = diskBehind(node, ledger);
  return [...copies].filter(([write]) => isCovered(vectors, write)).map(([, copy]) => copy);
}

/** The writes to a record that are on this node's disk. */
export function keptWrites(id: KeyId, node: string, ledger: Ledger): Written[] {
  const { vectors } = diskBehind(node, ledger);
  return (ledger.byKey.get(id) ?? []).filter((write) => isCovered(vectors, write));
}

/** What a counter must be in the end, by its requests and what was lost. */
export function keptSum(
  id: KeyId,
  sent: readonly SentRequest[],
  node: string,
  ledger: Ledger,
  excuses: Excuses,
): number {
  return sumOf(id, takenOf(id, sent, ledger), node, ledger, excuses);
}

function sumOf(id: KeyId, { twin, copies }: Taken, node: string, ledger: Ledger, excuses: Excuses): number {
  const written = ledger.byKey.get(id) ?? [];
  const kept = keptWrites(id, node, ledger);
  const carried = carriedByShares(written, kept)
    .filter((write) => copies.has(write) && excuses.forLost("share-carries-lost-write", write))
    .flatMap((write) => copies.get(write) ?? []);
  const carriedSum = carried.reduce((sum, copy) => sum + twin.sum([copy]), 0);
  const movedSum = lostWithShares(written, kept, (write) => excuses.forLost("share-lost", write));
  return twin.sum(keptOf(copies, node, ledger)) + carriedSum + movedSum;
}

/** What was acknowledged, and had something to write, is in some log. */
function checkCounted(
  id: KeyId,
  sent: readonly SentRequest[],
  copies: ReadonlyMap<Written, Copy>,
  violations: Violations,
): void {
  const taken = new Set([...copies.values()].map(({ request }) => request));
  for (const { request, isDone } of sent) {
    const writes = request.effects.some(({ kind }) => kind === "write" || kind === "count");
    if (isDone && writes && !taken.has(request))
      violations.add("acknowledged is durable", `${request.name} of ${id} was acknowledged, and is in no log`);
  }
}

/** Null: the record shows what it must. */
function differenceOf(
  expected: ReturnType<NamedTwin["shown"]>,
  kept: readonly Copy[],
  sum: number,
  values: readonly unknown[],
): string | null {
  const counts = kept.some(({ request }) => request.effects.some(({ kind }) => kind === "count"));
  if (counts || typeof values[0] === "number") {
    const is = Number(values[0] ?? 0);
    return is === sum ? null : `it is ${is}, and ${sum} were counted`;
  }
  const show = (names: Iterable<string>): string => [...names].sort().join(" and ") || "nothing";
  const [value] = values;
  if (Array.isArray(value)) {
    if (sameSet(new Set(value), new Set(expected.keys()))) return null;
    return `it has ${show(value)}, and must have ${show(expected.keys())}`;
  }
  if (typeof value === "object" && value !== null) return fieldsOf(value as Record<string, unknown>, expected);
  const names = expected.get("") ?? new Set(expected.keys());
  if (sameSet(new Set(values), names)) return null;
  return `it shows ${show(values.map(String))}, and must show ${show(names)}`;
}

/** Of several values of a field one shows. */
function fieldsOf(record: Record<string, unknown>, expected: ReadonlyMap<string, ReadonlySet<string>>): string | null {
  for (const place of new Set([...Object.keys(record), ...expected.keys()])) {
    const [is, names] = [record[place], expected.get(place) ?? new Set()];
    if (is === undefined ? names.size > 0 : !names.has(String(is)))
      return `${place} is ${is}, and must be ${[...names].sort().join(" or ") || "absent"}`;
  }
  return null;
}
