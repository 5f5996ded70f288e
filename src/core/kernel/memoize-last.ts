// Memoization of a validator's last success, for the hot path of requests.

/** Returns the same test with a memory for the last text that passed. Most requests bring the same texts as the request before, and
 *  fifteen regular expressions for each request took an eighth of the time of a small write. */
export function memoizeLast(passes: (text: string) => boolean): (text: string) => boolean {
  let last: string | null = null;
  return (text) => {
    if (text === last) return true;
    if (!passes(text)) return false;
    last = text;
    return true;
  };
}
