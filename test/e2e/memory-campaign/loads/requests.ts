// Clients of records, batches, files and S3. Each request either writes a value of the client's own, or reads a shared one.

import { bucketNamed } from "../datasets.ts";
import { type Caller, discard, send } from "../http.ts";
import type { Address } from "../ledger.ts";
import { type Client, type ClientLoad, CONNECTIONS_MAX, type Session, type Stage } from "../load.ts";
import { getBatch, put, putBatch, recordAt } from "../records.ts";
import { jsonValue, MIB, textValue, VALUE_BYTES_MAX } from "../values.ts";

/** A file may have 5 GiB, but a round is too short for that. This size has 16 parts, and exceeds a small node's account. */
const FILE_BYTES_MAX = 64 * MIB;
/** The default of `limits.body_bytes`, less room for the keys. */
const BATCH_BYTES_MAX = 15 * MIB;
const BATCH_ITEMS_MAX = { plain: 1_000, atomic: 256 };
const KEYS_OF_CLIENT = 4;
const HTTP = { port: "http", clientsMax: CONNECTIONS_MAX } as const;

async function putsAndGets(stage: Stage, addressOf: (key: string) => Address): Promise<Session> {
  const { id, bytes, ledger, operator } = stage;
  const write = (caller: Caller, key: string): Promise<void> => {
    // A feed or an export encodes bytes in another way than text.
    const headers = { "content-type": stage.rng.below(2) ? "text/plain" : "application/octet-stream" };
    return put(caller, ledger, addressOf(`${id}/${key}`), textValue(stage.rng, bytes), { headers });
  };
  await operator.persist("writing the shared value", stage.node, (caller) => write(caller, "shared"));
  return async (client) => {
    if (client.rng.below(2)) return write(client, `${client.index}/${client.rng.below(KEYS_OF_CLIENT)}`);
    const reply = await send(client, { ...addressOf(`${id}/shared`), onData: discard });
    if (reply.bytes !== bytes) throw new Error(`a read has returned ${reply.bytes} of ${bytes} bytes`);
  };
}

export const records: ClientLoad = {
  ...HTTP,
  bytesMax: VALUE_BYTES_MAX,
  mayBeInHome: true,
  prepare: (stage) => putsAndGets(stage, (key) => recordAt(bucketNamed("records", stage.isInHome), key)),
};

export const files: ClientLoad = {
  ...HTTP,
  bytesMax: FILE_BYTES_MAX,
  mayBeInHome: true,
  prepare(stage) {
    const bucket = bucketNamed("files", stage.isInHome);
    return putsAndGets(stage, (key) => ({
      path: `/v1/files/${bucket}/${key}`,
      deletionPath: recordAt(bucket, key).path,
    }));
  },
};

export const s3: ClientLoad = {
  ...HTTP,
  bytesMax: FILE_BYTES_MAX,
  async prepare(stage) {
    const bucket = { port: "s3", path: "/objects", mayBeAbsent: true } as const;
    const { status } = await stage.operator.send(stage.node, { ...bucket, method: "HEAD" });
    if (status === 404) await stage.operator.send(stage.node, { ...bucket, method: "PUT" });
    return putsAndGets(stage, (key) => ({ port: "s3", path: `${bucket.path}/${key}` }));
  },
};

export const batches: ClientLoad = {
  ...HTTP,
  bytesMax: VALUE_BYTES_MAX,
  mayBeInHome: true,
  async prepare({ id, bytes, isInHome, clients, ledger, datasets }) {
    const dataset = await datasets.shared(bytes, isInHome);
    // Many clients send smaller batches of small values, because the check reads each key at each node.
    const keysOfClient = Math.max(BATCH_BYTES_MAX / VALUE_BYTES_MAX, datasets.recordsMax / clients);

    const write = (client: Client): Promise<void> => {
      const isAtomic = !isInHome && client.rng.below(2) === 0;
      const itemsMax = Math.min(BATCH_ITEMS_MAX[isAtomic ? "atomic" : "plain"], BATCH_BYTES_MAX / bytes, keysOfClient);
      const changes = Array.from({ length: 1 + client.rng.below(Math.floor(itemsMax)) }, (_, i) => {
        const record = recordAt(bucketNamed("records", isInHome), `${id}/${client.index}/${i}`);
        return [record, jsonValue(client.rng, bytes)] as const;
      });
      return putBatch(client, ledger, changes, isAtomic);
    };
    const read = (client: Client): Promise<void> =>
      getBatch(client, dataset.records.slice(0, 1 + client.rng.below(BATCH_ITEMS_MAX.plain)));
    return (client) => (client.rng.below(2) ? write(client) : read(client));
  },
};
