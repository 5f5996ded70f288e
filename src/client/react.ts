// `starlingdb/client/react`: React hooks for the records of a bucket and the rows of a query.

import { useCallback, useRef, useSyncExternalStore } from "react";
import { live, type Param, type Row } from "./query.ts";
import type { Sender } from "./reconnect.ts";
import { type Follower, follow, type Seen } from "./streams.ts";
import type { Bucket, Under, ValueOf, Watched } from "./types.ts";

/** Returns the records whose keys begin with the prefix. The component renders again after each change, whoever made it. */
export function useRecords<S, P extends string = string>(bucket: Bucket<S>, prefix?: P): Watched<Under<S, P>> {
  return useFollowed(bucket, prefix ?? "", NOTHING, underPrefix) as Watched<Under<S, P>>;
}

/** Returns one record; undefined until it has arrived, or if there is none. */
export function useRecord<S, K extends keyof S & string>(bucket: Bucket<S>, key: K): ValueOf<S[K]> | undefined {
  return useFollowed(bucket, key, undefined, ofKey) as ValueOf<S[K]> | undefined;
}

const NOTHING: Seen = { records: new Map(), isLive: false };

/** @param pick returns the wanted part of a stream's records, and the same object again if that part didn't change */
function useFollowed<T>(
  bucket: object,
  prefix: string,
  nothing: T,
  pick: (seen: Seen, prefix: string, last: T) => T,
): T {
  const shown = useRef<{ readonly value: T; readonly by?: unknown }>({ value: nothing });
  const subscribe = useCallback(
    (onChange: () => void) => {
      shown.current = { value: nothing, by: subscribe };
      const look = (seen: Seen): void => {
        const { value } = shown.current;
        const next = pick(seen, prefix, value);
        shown.current = { value: next, by: subscribe };
        if (next !== value) onChange();
      };
      return follow({ bucket: bucket as Follower["bucket"], prefix, look });
    },
    [bucket, prefix, nothing, pick],
  );
  return useSyncExternalStore(
    subscribe,
    // What the last key had is not shown as this one's.
    () => (shown.current.by === subscribe ? shown.current.value : nothing),
    () => nothing,
  );
}

function ofKey({ records }: Seen, key: string): unknown {
  return records.get(key);
}

function underPrefix({ unreadable: all = new Map(), ...seen }: Seen, prefix: string, last: Seen): Seen {
  const under = <V>(map: ReadonlyMap<string, V>): Map<string, V> =>
    new Map([...map].filter(([key]) => key.startsWith(prefix)));
  const [records, unreadable] = [under(seen.records), under(all)];
  const isSame =
    last.isLive === seen.isLive &&
    last.error === seen.error &&
    isEqual(records, last.records) &&
    isEqual(unreadable, last.unreadable);
  return isSame ? last : { ...seen, records, ...(unreadable.size > 0 && { unreadable }) };
}

function isEqual(one: Seen["records"], other: Seen["records"] = new Map()): boolean {
  return one.size === other.size && [...one].every(([key, value]) => other.get(key) === value);
}

export interface QueriedRows<R> {
  readonly rows: readonly R[];
  /** False until the rows have arrived, while there is no valid token, and after a node refused to send more: then `error` says why. */
  readonly isLive: boolean;
  readonly error?: Error;
}

const NO_ROWS: QueriedRows<never> = { rows: [], isLive: false };

/** Returns the rows of a SELECT. The component renders again whenever they change. */
export function useQuery<R = Row>(starling: Sender, sql: string, params: readonly Param[] = []): QueriedRows<R> {
  const shown = useRef<{ readonly now: QueriedRows<R>; readonly by?: unknown }>({ now: NO_ROWS });
  // Each render makes the array anew.
  const asked = JSON.stringify(params);
  const subscribe = useCallback(
    (onChange: () => void) => {
      const end = new AbortController();
      const show = (next: QueriedRows<R>): void => {
        if (end.signal.aborted) return;
        shown.current = { now: next, by: subscribe };
        onChange();
      };
      show(NO_ROWS);
      const onError = (error: Error): void => show({ ...shown.current.now, isLive: false, error });
      void (async () => {
        for await (const { rows } of live<R>(starling, sql, JSON.parse(asked), { signal: end.signal, onError }))
          show({ rows, isLive: true });
      })().catch(onError);
      return () => end.abort();
    },
    [starling, sql, asked],
  );
  return useSyncExternalStore(
    subscribe,
    // What another statement, or other parameters had, is not shown as this one's.
    () => (shown.current.by === subscribe ? shown.current.now : NO_ROWS),
    () => NO_ROWS,
  );
}
