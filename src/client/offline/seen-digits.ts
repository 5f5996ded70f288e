import { toJson } from "../json.ts";
import { type Digits, digitsIn, withDigits } from "../large-integers.ts";
import type { Op } from "../op.ts";
import { placeOf } from "../places.ts";
import type { FeedRecord, Part, Saw } from "./device.ts";
import type { LocalStore } from "./local-store.ts";

// An edit's operations have rounded integers, as the application sees them. The edit stores the received digits beside
// them, and gets these back when it is sent (../large-integers.ts).

/** Returns the digits that the values of a part need. Throws if a value could stand for several integers. */
export function digitsSeenBy(store: LocalStore, { key, ops }: Part): Pick<Saw, "digits"> {
  const written = toJson(ops.filter(isAssignment));
  const rounded = digitsIn(written);
  if (rounded.size === 0) return {};
  const waiting = store.onTop(key).flatMap(({ saw }) => saw?.digits ?? []);
  const seen = digitsIn([...jsonIn(store.synced(key)), ...waiting].join());
  const exact = digitsIn(withDigits(written, seen));
  return { digits: [...exact].flatMap(([value, digits]) => (digits && seen.has(value) ? digits : [])) };
}

export function digitsOfSaw(saw: Saw | undefined): Digits | undefined {
  return saw?.digits && digitsIn(saw.digits.join());
}

function isAssignment(op: Op): boolean {
  return placeOf(op)[0].op === "assign";
}

/** The JSON of a record's values and siblings. The feed sends JSON that JavaScript would change as exact text. */
function jsonIn({ value, contentType, siblings }: Partial<FeedRecord> = {}): string[] {
  const texts: string[] = [];
  const rest = JSON.stringify({ value, contentType, siblings }, function (this: Partial<FeedRecord>, _, inner) {
    if (inner?.$b64 === false && /json/i.test(this.contentType ?? "")) texts.push(inner.text);
    return inner;
  });
  return [rest, ...texts];
}
