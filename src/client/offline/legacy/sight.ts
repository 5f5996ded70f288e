import { type Op, onlyRemoves } from "../../op.ts";
import { areAlong, isInside, placeOf, removes } from "../../places.ts";
import { fieldOf } from "../apply.ts";
import type { Edit, Part, Saw } from "../device.ts";
import type { Pending } from "../edit-index.ts";
import type { LocalStore } from "../local-store.ts";

/** Returns what an edit without names stores about what its author saw. Such an edit hides all values at its place until it is confirmed.
 *  So a later edit of that place has seen no more than the first one, and takes its token.
 *  @param saw one for each part */
export function legacySight(
  copy: LocalStore,
  parts: readonly Part[],
  saw: readonly Saw[],
): Pick<Edit, "seen" | "counted" | "saw"> {
  const { place } = copy;
  const hiding = parts.map(({ key, ops }) => {
    const waiting = copy.pending.get(key);
    const mayHide = waiting?.[0]?.edit.seen !== place.token;
    return mayHide ? waiting?.find((earlier) => ops.some((op) => meets(earlier, op))) : undefined;
  });
  const [below] = hiding.flatMap((earlier) => earlier?.edit ?? []).sort((a, b) => a.n - b.n || 0);
  // The token covers a record that has expired by this clock, but the author didn't see it, and the clock may be wrong.
  const isBlind = parts.some(({ key, ops }) => ops.some(removes) && copy.hides(key));
  const { seen = place.token, counted } = isBlind ? { seen: "", counted: 0 } : { ...place, ...below };
  const sights = parts.map(({ key, ops }, at): Saw => {
    const [now, earlier] = [saw[at] as Saw, hiding[at]];
    if (copy.hides(key)) return now;
    const isCovered = !earlier || ops.every((op) => !removes(op) || meets(earlier, op, true));
    const sawMore =
      (earlier?.edit.seen ?? place.token) !== seen ||
      earlier?.saw?.sawMore ||
      (!isCovered && earlier.saw?.revision !== now.revision) ||
      // No context covers the values of an edit with names.
      Boolean(place.home && copy.pending.get(key)?.some(({ edit }) => edit.id));
    const newCounters = ops
      .map((op) => placeOf(op))
      .filter(([{ op }, path]) => /crement|reset|take|give/.test(op) && !path.reduce<unknown>(fieldOf, copy.typed(key)))
      .map(([, path]) => path);
    // Whoever resolves a conflict writes one of its values again, which a removal of them all would miss.
    const removesAll = ops.some(
      (op) => onlyRemoves(op) && copy.shown(key).siblings.some(({ path }) => isInside(path, placeOf(op)[1])),
    );
    return { ...now, revision: (earlier ?? { saw: now }).saw?.revision, sawMore, newCounters, removesAll };
  });
  return { seen, counted: Math.min(counted, copy.sending.answered), saw: sights };
}

/** True if the part removes values at a place where this operation does.
 *  @param isAll it has removed all that the operation would */
function meets({ ops }: Pending, op: Op, isAll = false): boolean {
  const isMet = (earlier: Op): boolean => {
    const [{ op: name }, above] = placeOf(earlier);
    const isPart = name === "remove" || above.length > placeOf(op)[1].length;
    return removes(earlier) && areAlong(earlier, op) && !(isAll && isPart);
  };
  return removes(op) && ops.some(isMet);
}
