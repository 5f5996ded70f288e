// Readers of change feeds, exports and listings.

import type { Dataset } from "../datasets.ts";
import { type Call, discard, send } from "../http.ts";
import { type Client, type ClientLoad, CONNECTIONS_MAX, type Session, type Stage } from "../load.ts";
import { put, recordAt } from "../records.ts";
import { jsonValue, VALUE_BYTES_MAX } from "../values.ts";

const FEED_READERS_MAX = 1_000;
const CHANGE_EVERY_MS = 200;

/** Lets client 0 change the dataset, and all others follow a stream. The changed keys sort before the dataset's own. */
export function writerAndFollowers(stage: Stage, dataset: Dataset, streamOf: (client: Client) => Call): Session {
  return async (client) => {
    if (client.index === 0) {
      const record = recordAt(dataset.bucket, `changing/${stage.id}/${client.rng.below(4)}`);
      await put(client, stage.ledger, record, jsonValue(client.rng, dataset.valueBytes));
      return client.round.pause(CHANGE_EVERY_MS);
    }
    let onData = (): void => {
      client.served();
      onData = discard;
    };
    await send(client, { ...streamOf(client), isStream: true, onData: () => onData() });
  };
}

export const feeds: ClientLoad = {
  port: "http",
  clientsMax: 1 + FEED_READERS_MAX,
  bytesMax: VALUE_BYTES_MAX,
  mayBeInHome: true,
  async prepare(stage) {
    const dataset = await stage.datasets.shared(stage.bytes, stage.isInHome);
    // A snapshot, a backlog of the whole dataset, or only new changes.
    const starts = ["", `&since=${dataset.token}`, "&since=now"];
    return writerAndFollowers(stage, dataset, ({ index, rng }) => ({
      path: `/v1/changes?bucket=${dataset.bucket}${starts[index % starts.length]}`,
      headers: { accept: rng.below(2) ? "application/x-ndjson" : "text/event-stream" },
    }));
  },
};

export const exportsAndListings: ClientLoad = {
  port: "http",
  clientsMax: CONNECTIONS_MAX,
  bytesMax: VALUE_BYTES_MAX,
  mayBeInHome: true,
  async prepare({ bytes, isInHome, datasets }) {
    const { bucket, records } = await datasets.shared(bytes, isInHome);
    return async (client) => {
      if (client.rng.below(4) === 0)
        return send(client, { path: `/v1/kv/${bucket}?values&limit=1000`, onData: discard });
      let lines = 0;
      const onData = (piece: Buffer): void => {
        for (let end = piece.indexOf(10); end >= 0; end = piece.indexOf(10, end + 1)) lines += 1;
      };
      await send(client, { path: `/v1/export?bucket=${bucket}&prefix=record/`, onData });
      if (lines !== records.length) throw new Error(`an export has ${lines} of ${records.length} records`);
    };
  },
};
