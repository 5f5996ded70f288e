// Places on days, sold in several regions at once. Each function may be called again when its answer got lost, at any node: it
// counts once.

import type { KeysOf, RecordOf } from "starlingdb/app";
import type { Bucket } from "starlingdb/client";
import type app from "./starling.config.ts";

export type Bookings = KeysOf<typeof app.buckets.bookings>;
export type Booking = RecordOf<typeof app.buckets.bookings, "booking/">;

/** Once for each day, and before anybody books: a region that has not heard of a day sells nothing of it. */
export async function openDay(bookings: Bucket<Bookings>, day: string, places: number): Promise<void> {
  const options = { durable: "all", idempotencyKey: `open ${day}` } as const;
  await bookings.at(`day/${day}`).edit((it) => it.keepWithin({ value: places }), options);
}

/** Nobody else gets these places for so long. What isn't confirmed by then is free again. @param id a new one for each booking */
export async function hold(
  bookings: Bucket<Bookings>,
  id: string,
  { day, places, ttl }: { readonly day: string; readonly places: number; readonly ttl: string },
): Promise<void> {
  const from = bookings.at(`day/${day}`);
  await bookings.at(`hold/${id}`).hold(from, (it) => it.take(places), { ttl, idempotencyKey: `hold ${id}` });
}

/** The places are sold: call it when the payment is there. Where this rejects with `hold-ended`, pay the money back.
 *  @param payment its name, as the payment provider says it, for this booking alone: a second one under it is refused */
export async function confirm(
  bookings: Bucket<Bookings>,
  id: string,
  { customer, payment }: Pick<Booking, "customer" | "payment">,
): Promise<Booking> {
  const { by: places, counter } = await bookings.at(`hold/${id}`).keep();
  const booking = { customer, day: counter.key.replace("day/", ""), places, payment, isCancelled: false };
  await bookings.at(`booking/${id}`).set(booking, { idempotencyKey: payment });
  return booking;
}

/** The customer doesn't want the places that are held. */
export async function release(bookings: Bucket<Bookings>, id: string): Promise<void> {
  await bookings.at(`hold/${id}`).giveBack();
}

/** The places of a booking are free again. */
export async function cancel(bookings: Bucket<Bookings>, id: string): Promise<void> {
  const booking = await bookings.at(`booking/${id}`).get();
  if (!booking) throw new Error(`there is no booking ${id}, or it has not arrived in this region yet`);
  if (booking.isCancelled) return;
  const change = { idempotencyKey: `cancel ${id}` };
  await bookings.edit((at) => {
    at(`booking/${id}`).set({ ...booking, isCancelled: true });
    at(`day/${booking.day}`).giveBack(booking.places);
  }, change);
}
