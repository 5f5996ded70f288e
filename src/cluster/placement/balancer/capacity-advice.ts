import { nameOfHome, namesOfHomes } from "../../../core/metadata/generations.ts";
import type { Home } from "../../../core/metadata/homes.ts";
import { homeNamed } from "../../../core/metadata/resharding.ts";
import type { Member } from "../../../core/metadata/schemas.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { UTILIZATION_MS } from "../load/utilization.ts";
import { byZone, fairShares, sum } from "./fair-shares.ts";
import { type NodeReports, TAKES_ABOVE } from "./inputs.ts";
import { staysMember } from "./planned-layout.ts";

// Pure: capacity planning. It says in advance when a home needs another node.

/** Below this share of free disk, an operator should add a node, so that it arrives while shards can still move. */
const WARNS_BELOW = 0.25;
/** Above this utilization, latencies grow, and the others can hardly take over from a node that fails. */
const BUSY_ABOVE = 0.75;
/** A zone is small if it must hold this many times the share that its weight asks for. */
const SMALL_ZONE = 2;

export interface Advice {
  readonly home: string;
  readonly region: string;
  /** The zone that needs the node; null if any zone will do. */
  readonly zone: string | null;
  readonly kind: "too-few-nodes" | "disks-filling" | "zone-filling" | "zone-small" | "nodes-busy";
  readonly message: string;
}

type Nodes = readonly Readonly<Member>[];
type Finding = Pick<Advice, "zone" | "kind" | "message">;
type RegionSpec = Home["regions"][number];

/** Empty if every home has the nodes that it needs. */
export function adviceFor(state: ControlState, reports: NodeReports): Advice[] {
  const members = sorted(state.members).filter(staysMember);
  const homes = namesOfHomes(state.homes.keys())
    .sort()
    .flatMap((name) => homeNamed(state, name) ?? []);
  return homes.flatMap((generation) =>
    generation.regions.flatMap((spec) => {
      const home = nameOfHome(generation.home);
      const nodes = members.filter(({ region }) => region === spec.region);
      const findings = [
        ...tooFew(home, spec, nodes),
        ...tooFull(home, spec, nodes, reports),
        ...tooBusy(generation, spec, nodes, reports),
      ];
      return findings.map((finding) => ({ home, region: spec.region, ...finding }));
    }),
  );
}

function tooFew(home: string, { region, copies }: RegionSpec, nodes: Nodes): Finding[] {
  const wanted = copies === "all" ? 1 : copies;
  if (nodes.length >= wanted) return [];
  const message = `home ${home} wants ${counted(wanted, "copy", "copies")} in region ${region}, which has ${counted(nodes.length, "node", "nodes")}: add ${wanted - nodes.length} there`;
  return [{ zone: null, kind: "too-few-nodes", message }];
}

function tooFull(home: string, { region, copies }: RegionSpec, nodes: Nodes, reports: NodeReports): Finding[] {
  // Where each node holds everything, the fullest disk is the limit, and no other node can relieve it.
  const holdsAll = copies === "all" || nodes.length <= copies;
  const free = holdsAll ? Math.min(...nodes.map((node) => freeShare([node], reports))) : freeShare(nodes, reports);
  if (free < WARNS_BELOW) {
    const fullest = nodes.find((node) => freeShare([node], reports) === free)?.id;
    const what = holdsAll ? `the disk of ${fullest} in region ${region} has` : `the disks of region ${region} have`;
    const remedy =
      copies === "all"
        ? "enlarge the disk, or give the home a number of copies"
        : "free some space, or add a node there";
    const message = `${what} ${percent(free)} free, and below ${percent(TAKES_ABOVE)} no shard of home ${home} can be placed there: ${remedy}`;
    return [{ zone: null, kind: "disks-filling", message }];
  }
  const zones = byZone(nodes);
  // With more zones than replicas, shards can leave a zone for another one.
  if (holdsAll || zones.size < 2 || zones.size > copies) return [];
  const shares = fairShares(nodes, copies);
  return [...zones].flatMap(([zone, group]): Finding[] => {
    const must = `zone ${zone} of region ${region} must hold a copy of all of home ${home}`;
    const left = freeShare(group, reports);
    if (left < WARNS_BELOW)
      return [{ zone, kind: "zone-filling", message: `${must}, and has ${percent(left)} free: add a node there` }];
    const times = sum(group.map(({ id }) => shares.get(id) ?? 0)) / copies / (weightOf(group) / weightOf(nodes));
    const message = `${must}, which is ${times.toFixed(1)} times its share by weight: add a node there`;
    return times >= SMALL_ZONE ? [{ zone, kind: "zone-small", message }] : [];
  });
}

/** Uses the mean, because one busy holder among idle ones needs a rebalance, not another node. */
function tooBusy(
  { home, shards, holders }: Readonly<Home>,
  { region, copies }: RegionSpec,
  nodes: Nodes,
  reports: NodeReports,
): Finding[] {
  const meanOf = (group: Nodes): number =>
    sum(group.map(({ id }) => reports.of(id)?.utilization ?? 0)) / Math.max(1, group.length);
  const holding = new Set(holders.flatMap(({ holds }) => holds));
  const busy = meanOf(nodes.filter(({ id }) => holding.has(id)));
  if (busy < BUSY_ABOVE) return [];
  const remedies = [
    copies === "all" && "give the home a number of copies",
    copies !== "all" && shards * copies <= nodes.length && "give the home more shards",
    meanOf(nodes) < BUSY_ABOVE ? "run `starling rebalance`" : "add a node there",
  ];
  const message = `the holders of home ${nameOfHome(home)} in region ${region} were busy for ${percent(busy)} of the last ${UTILIZATION_MS / 60_000} minutes: ${remedies.filter(Boolean).join(", and ")}`;
  return [{ zone: null, kind: "nodes-busy", message }];
}

/** 1 if no node has reported the size of its disk. */
function freeShare(nodes: Nodes, reports: NodeReports): number {
  const disks = nodes.flatMap(({ id }) => {
    const { freeBytes = null, totalBytes = null } = reports.of(id) ?? {};
    return freeBytes === null || !totalBytes ? [] : [{ freeBytes, totalBytes }];
  });
  return disks.length === 0 ? 1 : sum(disks.map((disk) => disk.freeBytes)) / sum(disks.map((disk) => disk.totalBytes));
}

function weightOf(nodes: Nodes): number {
  return sum(nodes.map(({ weight }) => weight));
}

function percent(share: number): string {
  return `${Math.floor(100 * share)} %`;
}

function counted(count: number, one: string, many: string): string {
  return `${count} ${count === 1 ? one : many}`;
}
