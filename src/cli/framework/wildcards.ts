import { grantText, type WrittenGrant } from "../../security/auth/grant-text.ts";

// People write `claim/*` for the keys that begin with `claim/`. A key may really contain a star, so this gets a warning and no refusal.

const NO_WILDCARD = "* is no wildcard, and matches only a * in a key";

/** Returns a warning if the value of `--prefix` has a star, or a claim as in a rule. */
export function prefixWarnings(prefix = ""): string[] {
  const found = /\*|\{.*?\}/.exec(prefix);
  if (!found) return [];
  const what = found[0] === "*" ? NO_WILDCARD : `${found[0]} is plain text, and matches only itself`;
  const start = prefix.slice(0, found.index);
  const advice =
    start === ""
      ? "For all keys, leave out --prefix"
      : `For all keys that begin with ${start}, write --prefix '${start}'`;
  return [`in --prefix '${prefix}', ${what}. ${advice}`];
}

/** Returns a warning if the keys of a right have a star. */
export function rightWarnings(grant: WrittenGrant): string[] {
  if (!grant.keyPattern?.includes("*")) return [];
  return [`in '${grantText(grant)}', ${NO_WILDCARD}. ${adviceFor(grant, grant.keyPattern)}`];
}

function adviceFor(grant: WrittenGrant, pattern: string): string {
  const [, start] = /^([^*]*)\*[*/]*$/.exec(pattern) ?? [];
  // To cut a pattern at a star in its middle would give more rights than were meant.
  if (start === undefined)
    return "A claim such as {sub} can fill a segment, and a pattern that ends in / covers all keys that begin with it";
  const keyPattern = start === "" || start.endsWith("/") ? start : `${start}/`;
  const keys = keyPattern === "" ? "all keys" : `all keys that begin with ${keyPattern}`;
  return `For ${keys}, write '${grantText({ ...grant, keyPattern })}'`;
}
