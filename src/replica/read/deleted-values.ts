import type { Cell } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { PeerListener } from "../../runtime/transport/listener.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import type { JournalRecord, RowKey } from "../../storage/store.ts";
import { DELETED_VALUES } from "../sync/messages.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import { readJournalRecord } from "../write/conflict-journal.ts";

// Finds the values of a record that a delete has removed beside an edit (crdt/remainder.ts). Only the owners that had the
// edit before the delete have them in their journals. The node that accepted the edit is one of these.

/** How many of a key's journal records are searched, from the newest one back. */
const RECORDS_MAX = 100;
const TIMEOUT_MS = 5_000;

interface Host {
  readonly peerListener: PeerListener;
  readonly readiness: { peers(): readonly OutboundPeer[] };
  journal(filter: { key: RowKey; limit: number }): AsyncIterable<JournalRecord>;
}

export class DeletedValues {
  readonly #replica: Host;

  constructor(replica: Host) {
    this.#replica = replica;
    replica.peerListener.rpc.handle(DELETED_VALUES, ({ bucket, key, deleteId }, { follows }) =>
      follows ? null : this.#inJournal({ bucket, key }, deleteId),
    );
  }

  /** Empty if no reachable owner has them. */
  async find({ bucket, key }: RowKey, deleteId: string): Promise<readonly Cell[]> {
    let body = await this.#inJournal({ bucket, key }, deleteId);
    for (const peer of this.#replica.readiness.peers())
      try {
        if (peer.isUp) body ??= await callRpc(await peer.bulk(), DELETED_VALUES, { bucket, key, deleteId }, TIMEOUT_MS);
      } catch (error) {
        if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      }
    return body ? readJournalRecord({ seq: 0, atMs: 0, body }).lost : [];
  }

  async #inJournal(key: RowKey, deleteId: string): Promise<Uint8Array | null> {
    for await (const record of this.#replica.journal({ key, limit: RECORDS_MAX })) {
      const entry = readJournalRecord(record);
      if (entry.deleteId === deleteId && entry.dropped === 0 && entry.lost.length > 0) return record.body;
    }
    return null;
  }
}
