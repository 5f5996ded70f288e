// Pure: weighted fair shares, which say how much of a home each node of a region should hold.

export interface WeightedNode {
  readonly id: string;
  readonly zone: string;
  readonly weight: number;
}

interface Part {
  readonly weight: number;
  readonly least: number;
  readonly most: number;
}

/** Steps of the binary search in `divide`: more than the 53 bits of a number's precision. */
const HALVINGS = 60;

/** Each node's share, where 1 is a replica of every shard. Shares follow the weights, but replicas are spread over the
 *  zones as evenly as possible, and a node holds a shard once. */
export function fairShares(nodes: readonly WeightedNode[], replicas: number): Map<string, number> {
  const zones = [...byZone(nodes).values()];
  const wanted = Math.min(replicas, nodes.length);
  const capacity = (each: number): number => sum(zones.map(({ length }) => Math.min(length, each)));
  let each = 0;
  while (each < wanted && capacity(each + 1) <= wanted) each++;
  const parts = zones.map((zoneNodes) => ({
    weight: sum(zoneNodes.map(({ weight }) => weight)),
    least: Math.min(zoneNodes.length, each),
    most: Math.min(zoneNodes.length, each + 1),
  }));
  const ofZones = divide(wanted, parts);
  const shares = new Map<string, number>();
  for (const [z, zoneNodes] of zones.entries()) {
    const ofNodes = divide(
      ofZones[z] ?? 0,
      zoneNodes.map(({ weight }) => ({ weight, least: 0, most: 1 })),
    );
    for (const [i, { id }] of zoneNodes.entries()) shares.set(id, ofNodes[i] ?? 0);
  }
  return shares;
}

export function byZone<T extends Pick<WeightedNode, "zone">>(nodes: readonly T[]): Map<string, T[]> {
  const zones = new Map<string, T[]>();
  for (const node of nodes) zones.set(node.zone, [...(zones.get(node.zone) ?? []), node]);
  return zones;
}

/** Divides `total` by weight, within the bounds of each part. */
function divide(total: number, parts: readonly Part[]): number[] {
  const amounts = (perWeight: number): number[] =>
    parts.map(({ weight, least, most }) => Math.min(most, Math.max(least, perWeight * weight)));
  let [low, high] = [0, total];
  for (let i = 0; i < HALVINGS; i++) {
    const middle = (low + high) / 2;
    if (sum(amounts(middle)) < total) low = middle;
    else high = middle;
  }
  return amounts(high);
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, value) => total + value, 0);
}
