// Lets the stream of a page go on where the server's read has ended, so that the records don't travel twice.

import type { Preloaded } from "./preload.ts";
import { type Follower, follow } from "./streams.ts";
import type { Bucket, Register } from "./types.ts";
import { watch } from "./watch.ts";

export type AnyBucket = Bucket<Record<string, Register<unknown>>>;

/** A bucket as all components of a page follow it, with what those that are mounted were given. */
type Followed = Follower["bucket"] & { readonly starts: Preloaded[] };

const followed = new WeakMap<AnyBucket, Followed>();

/** Follows records as `follow` does. A stream that opens meanwhile for the very prefix of `initial` begins with that:
 *  a token serves for no other prefix. */
export function followFrom(
  bucket: AnyBucket,
  { prefix, look }: Omit<Follower, "bucket">,
  initial: Preloaded | undefined,
): () => void {
  const shared = followed.get(bucket) ?? followedOf(bucket);
  followed.set(bucket, shared);
  if (initial) shared.starts.push(initial);
  const end = follow({ bucket: shared, prefix, look });
  return () => {
    if (initial) shared.starts.splice(shared.starts.indexOf(initial), 1);
    end();
  };
}

function followedOf(bucket: AnyBucket): Followed {
  const starts: Preloaded[] = [];
  return {
    starts,
    watch(prefix, onChange) {
      const start = starts.find((one) => one.token && one.prefix === prefix);
      return start
        ? watch((options) => bucket.changes(options), prefix, onChange, start)
        : bucket.watch(prefix, onChange);
    },
  };
}
