import { partsOfPattern, setSegmentOf, setSegmentsOf } from "../../core/metadata/key-patterns.ts";
import { grantText, type WrittenGrant } from "../../security/auth/grant-text.ts";

// Warnings about prefixes and key patterns. Users write `claim/*` for the keys that begin with `claim/`. A key may really contain a star,
// so this is a warning, not an error.

const NO_WILDCARD = "* is not a wildcard, and matches only a * in a key";

/** Returns a warning if a prefix has a star, or a claim as in a rule. @param option what the user calls the prefix */
export function prefixWarnings(prefix = "", option = "--prefix"): string[] {
  const match = /\*|\{.*?\}/.exec(prefix);
  if (!match) return [];
  const what = match[0] === "*" ? NO_WILDCARD : `${match[0]} is plain text, and matches only itself`;
  const start = prefix.slice(0, match.index);
  const advice =
    start === ""
      ? `For all keys, leave out ${option}`
      : `For all keys that begin with ${start}, write ${option} '${start}'`;
  return [`in ${option} '${prefix}', ${what}. ${advice}`];
}

/** Returns warnings for a right whose pattern probably doesn't match the intended keys. */
export function rightWarnings(grant: WrittenGrant): string[] {
  const { keyPattern = "" } = grant;
  const star = keyPattern.includes("*") ? `${NO_WILDCARD}. ${adviceFor(grant, keyPattern)}` : null;
  const warnings = [
    star,
    listWarning(keyPattern),
    variableWarning(keyPattern),
    bucketWarning(grant),
    setsWarning(keyPattern),
  ];
  return warnings.flatMap((warning) => (warning === null ? [] : `in '${grantText(grant)}', ${warning}`));
}

function listWarning(pattern: string): string | null {
  if (!/[,;\s](?:read|write|resolve|create|update|delete)[:(]|[,;]\s*$/.test(pattern)) return null;
  return `all of '${pattern}' is read as one key pattern. Pass each right as a separate argument, without commas`;
}

function bucketWarning({ bucketPrefix: bucket, keyPattern = "" }: WrittenGrant): string | null {
  const set = setSegmentsOf(keyPattern).find(({ prefix }) => prefix.startsWith(`${bucket}/`));
  return set
    ? `the sets are those of bucket ${bucket} whose keys begin with ${set.prefix}. Leave the bucket out of the braces if it is not part of these keys`
    : null;
}

/** The rules of other databases write `$uid` or `:uid`. */
function variableWarning(pattern: string): string | null {
  const [segment] = /(?<=^|\/)[$:]\w+(?=\/|$)/.exec(pattern) ?? [];
  return segment ? `${segment} is plain text, and matches only itself. For a claim, write braces, as in {sub}` : null;
}

function setsWarning(pattern: string): string | null {
  const [before = "", name = "", after, ...more] = partsOfPattern(pattern);
  const prefix = setSegmentOf(name)?.prefix;
  if (!prefix?.startsWith(before) || prefix === before || after !== "/" || more.length > 0) return null;
  const [team] = prefix.slice(before.length).split("/");
  return `the members of the set ${prefix}${team} get this right on all sets in ${prefix}. If users choose the names of sets, put text before the segment, as in team/{${name}}/`;
}

function adviceFor(grant: WrittenGrant, pattern: string): string {
  const [, start] = /^([^*]*)\*[*/]*$/.exec(pattern) ?? [];
  // Truncating a pattern at a star in its middle would grant more than was intended.
  if (start === undefined)
    return "A claim such as {sub} can fill a segment, and a pattern that ends in / covers all keys that begin with it";
  const keyPattern = start === "" || start.endsWith("/") ? start : `${start}/`;
  const keys = keyPattern === "" ? "all keys" : `all keys that begin with ${keyPattern}`;
  return `For ${keys}, write '${grantText({ ...grant, keyPattern })}'`;
}
