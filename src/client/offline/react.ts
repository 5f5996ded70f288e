// `starlingdb/client/offline/react`: React hooks for a local store on the device. Without a local store, on a server,
// and while a page is hydrated, they return the state of a local store that is not loaded yet.

import { useCallback, useMemo, useRef, useSyncExternalStore } from "react";
import type { Entry, Under, ValueOf } from "../types.ts";
import { type Selection, select } from "./select.ts";
import type { Offline, Shown, Sync } from "./types.ts";

export type { Selection } from "./select.ts";

const NO_RECORD: Shown<never> = { value: undefined, siblings: [], isUnsent: false };
const NO_ENTRIES: readonly never[] = [];
const NOT_LOADED: Sync = { status: "offline", why: undefined, isLoaded: false, unsent: [], refused: [] };

/** Returns one record. The component renders again when the record changes in any tab or at a node. */
export function useOffline<S, K extends keyof S & string>(store: Offline<S> | undefined, key: K): Shown<ValueOf<S[K]>> {
  return useRead(store, (open) => open.at(key).shown as Shown<ValueOf<S[K]>>, NO_RECORD);
}

/** Returns the records whose keys begin with the prefix, in key order, or filtered and sorted by the selection.
 *  The array stays the same while its records do, even if each render passes new functions in the selection. */
export function useEntries<S, P extends string = string>(
  store: Offline<S> | undefined,
  prefix?: P,
  selection?: Selection<Entry<Under<S, P>>>,
): readonly Entry<Under<S, P>>[] {
  type Entries = readonly Entry<Under<S, P>>[];
  const read = useCallback((open: Offline<S>): Entries => entriesOf(open, prefix), [prefix]);
  const all = useVersioned(store, read, NO_ENTRIES);
  const now = useMemo(() => (selection ? select(all, selection) : all), [all, selection]);
  const last = useRef(now);
  const isSame = ([key, value]: Entries[number], at: number): boolean =>
    key === last.current[at]?.[0] && value === last.current[at]?.[1];
  if (now !== last.current && (now.length !== last.current.length || !now.every(isSame))) last.current = now;
  return last.current;
}

/** Returns the state of the local store, and its unsent and refused edits. */
export function useSync<S>(store: Offline<S> | undefined): Sync {
  return useVersioned(store, syncOf, NOT_LOADED);
}

/** When a page switches to another prefix, it renders with the old local store until the new one is open. */
function entriesOf<S, P extends string>(store: Offline<S>, prefix: P | undefined): readonly Entry<Under<S, P>>[] {
  try {
    return store.entries(prefix);
  } catch (error) {
    if ((error as { slug?: string }).slug === "not-seen") return NO_ENTRIES;
    throw error;
  }
}

function syncOf({ status, why, isLoaded, unsent, refused }: Sync): Sync {
  return { status, why, isLoaded, unsent, refused };
}

/** @param read may return a new object each time: it is called once for each version of the local store */
function useVersioned<S, T>(store: Offline<S> | undefined, read: (store: Offline<S>) => T, nothing: T): T {
  const version = useRead<S, number | undefined>(store, (open) => open.version, undefined);
  return useMemo(() => (store && version !== undefined ? read(store) : nothing), [store, version, read, nothing]);
}

function useRead<S, T>(store: Offline<S> | undefined, read: (store: Offline<S>) => T, nothing: T): T {
  const subscribe = useCallback((onChange: () => void) => store?.onChange(onChange) ?? (() => {}), [store]);
  return useSyncExternalStore(
    subscribe,
    () => (store ? read(store) : nothing),
    // The server had no local store, and hydration must give the same markup.
    () => nothing,
  );
}
