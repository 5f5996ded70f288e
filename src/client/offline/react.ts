// `starlingdb/client/offline/react`: React hooks for a copy on the device. Without a copy, on a server, and while a page is
// hydrated, they return the state of a copy that is not loaded yet.

import { useCallback, useMemo, useRef, useSyncExternalStore } from "react";
import type { Entry, Under, ValueOf } from "../types.ts";
import { type Selection, select } from "./select.ts";
import type { Offline, Shown, Sync } from "./types.ts";

export type { Selection } from "./select.ts";

const NO_RECORD: Shown<never> = { value: undefined, siblings: [], isUnsent: false };
const NO_ENTRIES: readonly never[] = [];
const NOT_LOADED: Sync = { status: "offline", why: undefined, isLoaded: false, unsent: [], refused: [] };

/** Returns one record. The component renders again when the record changes in any tab or at a node. */
export function useOffline<S, K extends keyof S & string>(copy: Offline<S> | undefined, key: K): Shown<ValueOf<S[K]>> {
  return useRead(copy, (open) => open.at(key).shown as Shown<ValueOf<S[K]>>, NO_RECORD);
}

/** Returns the records whose keys begin with the prefix, in key order, or filtered and sorted by the selection.
 *  The array stays the same while its records do, even if each render passes new functions in the selection. */
export function useEntries<S, P extends string = string>(
  copy: Offline<S> | undefined,
  prefix?: P,
  selection?: Selection<Entry<Under<S, P>>>,
): readonly Entry<Under<S, P>>[] {
  type Entries = readonly Entry<Under<S, P>>[];
  const read = useCallback((open: Offline<S>): Entries => entriesOf(open, prefix), [prefix]);
  const all = useVersioned(copy, read, NO_ENTRIES);
  const now = useMemo(() => (selection ? select(all, selection) : all), [all, selection]);
  const last = useRef(now);
  const isSame = ([key, value]: Entries[number], at: number): boolean =>
    key === last.current[at]?.[0] && value === last.current[at]?.[1];
  if (now !== last.current && (now.length !== last.current.length || !now.every(isSame))) last.current = now;
  return last.current;
}

/** Returns the state of the copy, and its unsent and refused edits. */
export function useSync<S>(copy: Offline<S> | undefined): Sync {
  return useVersioned(copy, syncOf, NOT_LOADED);
}

/** When a page switches to another prefix, it renders with the old copy until the new one is open. */
function entriesOf<S, P extends string>(copy: Offline<S>, prefix: P | undefined): readonly Entry<Under<S, P>>[] {
  try {
    return copy.entries(prefix);
  } catch (error) {
    if ((error as { slug?: string }).slug === "not-seen") return NO_ENTRIES;
    throw error;
  }
}

function syncOf({ status, why, isLoaded, unsent, refused }: Sync): Sync {
  return { status, why, isLoaded, unsent, refused };
}

/** @param read may return a new object each time: it is called once for each version of the copy */
function useVersioned<S, T>(copy: Offline<S> | undefined, read: (copy: Offline<S>) => T, nothing: T): T {
  const version = useRead<S, number | undefined>(copy, (open) => open.version, undefined);
  return useMemo(() => (copy && version !== undefined ? read(copy) : nothing), [copy, version, read, nothing]);
}

function useRead<S, T>(copy: Offline<S> | undefined, read: (copy: Offline<S>) => T, nothing: T): T {
  const subscribe = useCallback((onChange: () => void) => copy?.onChange(onChange) ?? (() => {}), [copy]);
  return useSyncExternalStore(
    subscribe,
    () => (copy ? read(copy) : nothing),
    // The server had no copy, and hydration must give the same markup.
    () => nothing,
  );
}
