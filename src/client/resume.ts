// Lets the stream of a page go on where the server's read has ended, so that the records don't travel twice.

import type { Preloaded } from "./preload.ts";
import { type Follower, follow, type Seen } from "./streams.ts";
import type { Bucket, Register } from "./types.ts";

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
      return start ? watchFrom(bucket, prefix, start, onChange) : bucket.watch(prefix, onChange);
    },
  };
}

function watchFrom(
  bucket: AnyBucket,
  prefix: string,
  { entries, token }: Preloaded,
  onChange: () => void,
): ReturnType<Followed["watch"]> {
  const end = new AbortController();
  const records = new Map(entries);
  const unreadable = new Map<string, Error>();
  const watched = { now: { records: new Map(records), isLive: false } as Seen, stop: () => end.abort() };
  const show = (now: Seen): void => {
    watched.now = now;
    onChange();
  };
  const onError = (error: Error): void => show({ ...watched.now, isLive: false, error });
  void (async () => {
    for await (const change of bucket.changes({ prefix, since: token, signal: end.signal, onError })) {
      if (change.kind === "live") {
        show({ records: new Map(records), isLive: true, unreadable: new Map(unreadable) });
        continue;
      }
      for (const map of [records, unreadable])
        if (change.kind === "snapshot") map.clear();
        else map.delete(change.key);
      if (change.kind === "record") records.set(change.key, change.value);
      if (change.kind === "unreadable") unreadable.set(change.key, change.error);
    }
  })().catch(onError);
  return watched;
}
