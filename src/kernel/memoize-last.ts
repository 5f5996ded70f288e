// Memoization of a validator's last success, for the hot path of requests.

/** Wraps a validator so that it remembers the last text that passed. Most requests repeat the texts of the previous request, and fifteen
 *  regular expressions per request took an eighth of the time of a small write. */
export function memoizeLast(passes: (text: string) => boolean): (text: string) => boolean {
  let last: string | null = null;
  return (text) => {
    if (text === last) return true;
    if (!passes(text)) return false;
    last = text;
    return true;
  };
}
