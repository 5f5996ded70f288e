import { present } from "../../../core/kernel/assert.ts";
import { EMPTY_BYTES } from "../../../core/kernel/bytes.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { Store } from "../../../storage/store.ts";

// Scratch storage with an ephemeral key, so that a restore leaves no readable values in temporary files.

const KEY_BYTES = 32;

type Change = (body: Uint8Array) => Uint8Array;

/** An Env for data in a temporary directory. Its stores seal all values with a key that only this process has, so a process that is
 *  killed leaves none that can be read. Names of buckets and keys stay readable, as in an encrypted bucket. */
export function scratchEnv(env: Env): Env {
  const key = env.secretBytes(KEY_BYTES);
  const seal: Change = (body) => env.aead.seal(key, body, EMPTY_BYTES);
  const open: Change = (body) => present(env.aead.open(key, body, EMPTY_BYTES), "this process has sealed it");
  const disk = overriding(env.disk, {
    openStore: async (dataDir, use) => sealing(await env.disk.openStore(dataDir, use), seal, open),
  });
  return { ...env, disk };
}

/** Staged leaves stay as they are: only a node with peers has any. */
function sealing(store: Store, seal: Change, open: Change): Store {
  const [sealed, opened] = [changing(seal), changing(open)];
  return overriding(store, {
    load: async () => {
      const state = await store.load();
      return { ...state, awaiting: state.awaiting.map(opened) };
    },
    commit: (commit) =>
      store.commit({
        ...commit,
        rows: commit.rows.map(({ bucket, key, slot, conflict, body }) => sealed({ bucket, key, slot, conflict, body })),
        log: commit.log.map(sealed),
        deletions: commit.deletions.map(sealed),
        journal: commit.journal.map(sealed),
      }),
    readRows: async (keys) => (await store.readRows(keys)).map((row) => row && opened(row)),
    scanKeys: async (range) => (await store.scanKeys(range)).map(opened),
    pageSlots: async (...range) => {
      const page = await store.pageSlots(...range);
      return { ...page, rows: page.rows.map(opened) };
    },
    scanConflicts: async (range) => (await store.scanConflicts(range)).map(opened),
    scanOpenings: async (range) => (await store.scanOpenings(range)).map(opened),
    readLog: async (...range) => (await store.readLog(...range)).map(opened),
    readLogOf: async (...range) => (await store.readLogOf(...range)).map(opened),
    readDeletion: async (key) => opened({ body: (await store.readDeletion(key)) ?? null }).body ?? undefined,
    readJournal: async (filter) => (await store.readJournal(filter)).map(opened),
    openCopy: async (...slots) => {
      const copy = await store.openCopy(...slots);
      return overriding(copy, { read: async (...range) => (await copy.read(...range)).map(opened) });
    },
  });
}

function changing(change: Change): <R extends { readonly body: Uint8Array | null }>(record: R) => R {
  return (record) => (record.body?.length ? { ...record, body: change(record.body) } : record);
}

/** An object that has these methods of its own, and passes all else on. */
function overriding<T extends object>(inner: T, own: Partial<T>): T {
  return new Proxy(inner, {
    get(_, name) {
      const member: unknown = Reflect.get(own, name) ?? Reflect.get(inner, name);
      return typeof member === "function" ? member.bind(inner) : member;
    },
  });
}
