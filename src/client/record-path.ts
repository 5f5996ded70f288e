import { base64 } from "./headers.ts";
import { refused } from "./json.ts";

/** The part of a URL that names a record. It ends so that a query parameter can follow. */
export function pathOf(bucket: string, key: string): string {
  if (typeof key !== "string") throw refused(`a key is a text, not ${typeof key}`, "bad-key");
  try {
    encodeURIComponent(key);
  } catch {
    throw refused("a key must be valid Unicode, and this one has half of a surrogate pair", "bad-key");
  }
  // A segment that a URL would lose: empty, `.` or `..`.
  const isPlain = !/(?:^|\/)\.{0,2}(?:\/|$)/.test(key);
  return `/${encodeURIComponent(bucket)}${isPlain ? `/${key.split("/").map(encodeURIComponent).join("/")}?` : `?key64=${base64Url(key)}&`}`;
}

function base64Url(text: string): string {
  return base64(text).replaceAll("+", "-").replaceAll("/", "_").replace(/=+$/, "");
}
