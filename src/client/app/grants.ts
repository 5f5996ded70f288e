// Reads the text form of grants, for declarations and for the command line: `read`, `write:shop`, `write:shop*`,
// `write:shop/cart/{sub}/`, `update(author=unchanged):shop/review/`.

export interface ParsedGrant {
  readonly verb: string;
  readonly bucketPrefix: string;
  readonly exact?: true;
  readonly keyPattern?: string;
  readonly fields?: readonly { readonly field: string; readonly is: string }[];
}

/** Only splits the text into its parts. The node validates them. */
export function grantOf(text: string): ParsedGrant {
  // The names of claims may have colons and slashes.
  const [, verb = "", conditions, buckets, keyPattern] =
    /^([^:]*?)(?:\(([^()]*)\))?(?::([^/]*)(?:\/(.*))?)?$/s.exec(text) ?? [];
  const fields = conditions?.split(",").map((condition) => {
    const [field = "", ...rest] = condition.split("=");
    return { field: field.trim(), is: rest.join("=").trim() };
  });
  const scope = keyPattern === undefined ? bucketsOf(buckets) : { bucketPrefix: buckets ?? "", keyPattern };
  return { verb, ...scope, ...(fields && { fields }) };
}

function bucketsOf(text = "*"): Pick<ParsedGrant, "bucketPrefix" | "exact"> {
  return text.endsWith("*") ? { bucketPrefix: text.slice(0, -1) } : { bucketPrefix: text, exact: true };
}

/** True if the pattern can match a key that begins with the prefix. */
export function mayCover(pattern: string, prefix: string): boolean {
  const [fixed = ""] = pattern.split("{");
  const isOneKey = fixed === pattern && !/(?:^|\/)$/.test(pattern);
  return fixed.startsWith(prefix) || (!isOneKey && prefix.startsWith(fixed));
}
