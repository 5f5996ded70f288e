import { toJson } from "../../json.ts";
import type { Op } from "../../op.ts";
import { placeOf, removes } from "../../places.ts";
import type { Edit, Part } from "../device.ts";

/** By key, the places that the device has written, each with the place for which its edit was made. */
export type Origins = Map<string, Map<string, string>>;

/** Notes the places of an upgraded edit. True if it would replace an earlier value of the device that was written for another place.
 *  Without names a node can't see this, since it takes all of a device's own values for seen. */
export function collides(
  old: Edit,
  edit: Edit,
  origins: Origins,
  confirmed: (key: string) => readonly Edit[],
): boolean {
  const [before, after] = [placesOf(old.parts), placesOf(edit.parts)];
  return after.some(([place, key, op], at) => {
    // If `upgrade` adds or leaves out operations, nothing tells where a new place comes from.
    const [origin = ""] = (before.length === after.length ? before[at] : before.find(([one]) => one === place)) ?? [];
    const written = origins.get(key) ?? sentUnchanged(old, confirmed(key));
    const isMet = [...written].some(([one, from]) => one.startsWith(place) && !from.startsWith(origin));
    origins.set(key, written.set(place, origin));
    return isMet && removes(op);
  });
}

/** The places of the edits that still waited when this one was made, and have arrived without an upgrade. */
function sentUnchanged({ counted, version }: Edit, confirmed: readonly Edit[]): Map<string, string> {
  const parts = confirmed.flatMap((one) => (one.n > counted && one.version === version ? one.parts : []));
  return new Map(placesOf(parts).map(([place]) => [place, place]));
}

/** Names the place of each operation, so that the name of a place begins with those of the places above it. */
function placesOf(parts: readonly Part[]): (readonly [place: string, key: string, op: Op])[] {
  return parts.flatMap(({ key, ops }) =>
    ops.map((op) => [toJson([key, ...placeOf(op)[1]]).slice(0, -1), key, op] as const),
  );
}
