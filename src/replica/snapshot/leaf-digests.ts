/** The size of a leaf's inventory. Inventories are sent one after the other. */
export const SUM_BYTES = 16;

export function sumAt(sums: Uint8Array, place: number): Uint8Array {
  return sums.subarray(place * SUM_BYTES, (place + 1) * SUM_BYTES);
}

/** No leaf has this inventory, so a leaf that is said to have it is always sent. */
export const UNKNOWN_SUM: Uint8Array = new Uint8Array(SUM_BYTES).fill(0xff);
