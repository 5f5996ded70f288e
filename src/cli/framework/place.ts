/** A bucket, or its keys that begin with a prefix. */
export interface Place {
  readonly bucket: string;
  readonly prefix?: string | undefined;
}

/** Splits an argument of the form `BUCKET` or `BUCKET/PREFIX`. The prefix may have more slashes. */
export function splitPlace(text: string): Place {
  const [, bucket = "", prefix] = /^([^/]*)\/?(.*)$/s.exec(text) ?? [];
  return { bucket, prefix: prefix || undefined };
}
