import { present } from "../../../kernel/assert.ts";
import { EMPTY_BYTES } from "../../../kernel/bytes.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { Store } from "../../../storage/store.ts";

// Scratch storage with an ephemeral key, so that a restore leaves no readable values in temporary files.

const KEY_BYTES = 32;

type Change = (body: Uint8Array) => Uint8Array;

/** An Env for data in a temporary directory. Its stores encrypt all values with a key that only this process has, so a killed process
 *  leaves no readable values behind. Names of buckets and keys stay readable, as in an encrypted bucket. */
export function scratchEnv(env: Env): Env {
  const key = env.secretBytes(KEY_BYTES);
  const encrypt: Change = (body) => env.aead.seal(key, body, EMPTY_BYTES);
  const decrypt: Change = (body) => present(env.aead.open(key, body, EMPTY_BYTES), "this process has sealed it");
  const disk = overriding(env.disk, {
    openStore: async (dataDir, use) => encrypting(await env.disk.openStore(dataDir, use), encrypt, decrypt),
  });
  return { ...env, disk };
}

/** Wraps a store so that it encrypts values. Staged leaves are not encrypted, because only a node with peers has any. */
function encrypting(store: Store, encrypt: Change, decrypt: Change): Store {
  const [encrypted, decrypted] = [changing(encrypt), changing(decrypt)];
  return overriding(store, {
    load: async () => {
      const state = await store.load();
      return { ...state, awaiting: state.awaiting.map(decrypted) };
    },
    commit: (commit) =>
      store.commit({
        ...commit,
        rows: commit.rows.map(({ bucket, key, slot, conflict, body }) =>
          encrypted({ bucket, key, slot, conflict, body }),
        ),
        log: commit.log.map(encrypted),
        deletions: commit.deletions.map(encrypted),
        journal: commit.journal.map(encrypted),
      }),
    readRows: async (keys, maxBytes) => (await store.readRows(keys, maxBytes)).map((row) => row && decrypted(row)),
    scanKeys: async (range) => (await store.scanKeys(range)).map(decrypted),
    pageSlots: async (...range) => {
      const page = await store.pageSlots(...range);
      return { ...page, rows: page.rows.map(decrypted) };
    },
    buckets: (listing) =>
      store.buckets(listing && { ...listing, onRows: (rows) => listing.onRows(rows.map(decrypted)) }),
    scanConflicts: async (range) => (await store.scanConflicts(range)).map(decrypted),
    scanOpenings: async (range) => (await store.scanOpenings(range)).map(decrypted),
    readLog: async (...range) => (await store.readLog(...range)).map(decrypted),
    readLogOf: async (...range) => (await store.readLogOf(...range)).map(decrypted),
    readDeletion: async (key) => decrypted({ body: (await store.readDeletion(key)) ?? null }).body ?? undefined,
    readJournal: async (...page) => (await store.readJournal(...page)).map(decrypted),
    openSnapshot: async (...slots) => {
      const snapshot = await store.openSnapshot(...slots);
      return overriding(snapshot, { read: async (...range) => (await snapshot.read(...range)).map(decrypted) });
    },
  });
}

function changing(change: Change): <R extends { readonly body: Uint8Array | null }>(record: R) => R {
  return (record) => (record.body?.length ? { ...record, body: change(record.body) } : record);
}

/** A proxy that uses the methods in `overrides`, and delegates everything else to `inner`. */
function overriding<T extends object>(inner: T, overrides: Partial<T>): T {
  return new Proxy(inner, {
    get(_, name) {
      const member: unknown = Reflect.get(overrides, name) ?? Reflect.get(inner, name);
      return typeof member === "function" ? member.bind(inner) : member;
    },
  });
}
