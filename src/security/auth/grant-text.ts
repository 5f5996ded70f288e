// Formats grants as text: `read`, `write:shop`, `write:shop*`, `write:shop/cart/{sub}/`, `update(author=unchanged):shop/review/`. Nodes
// never parse this form. The parser is in src/client/app/grants.ts, because a declaration needs it, and the client library imports no
// other layer.

/** A grant that hasn't been validated yet. */
export interface WrittenGrant {
  readonly verb: string;
  readonly bucketPrefix: string;
  readonly exact?: boolean | undefined;
  readonly keyPattern?: string | undefined;
  readonly fields?: readonly { readonly field: string; readonly is: string }[] | undefined;
}

export function grantText({ verb, bucketPrefix, exact, keyPattern, fields }: WrittenGrant): string {
  const head = fields ? `${verb}(${fields.map(({ field, is }) => `${field}=${is}`).join(",")})` : verb;
  if (keyPattern !== undefined) return `${head}:${bucketPrefix}/${keyPattern}`;
  if (exact) return `${head}:${bucketPrefix}`;
  return bucketPrefix === "" ? head : `${head}:${bucketPrefix}*`;
}
