// Loads that make the nodes work in the background. Each ends when the nodes have done that work.

import { bucketNamed } from "../datasets.ts";
import { type Call, discard, jsonBody, send, sendForJson } from "../http.ts";
import type { BackgroundLoad, Stage } from "../load.ts";
import { HOME } from "../nodes.ts";
import { forEach } from "../operator.ts";
import { put, type RecordKey, recordAt, remove } from "../records.ts";
import { Setback } from "../setbacks.ts";
import { jsonValue, VALUE_BYTES_MAX } from "../values.ts";

const OF_RECORDS = { bytesMax: VALUE_BYTES_MAX, mayBeInHome: true } as const;
const TTL_MS = 2_000;

/** Writes a dataset for this load alone. */
async function filled(stage: Stage, prefix: string, bucket = bucketOf(stage)): Promise<RecordKey[]> {
  const records = stage.datasets.keys(bucket, `${stage.id}/${prefix}`, stage.bytes);
  await stage.datasets.fill(stage.node, records, stage.bytes);
  return records;
}

const bucketOf = ({ isInHome }: Stage): string => bucketNamed("background", isInHome);

/** Lets the records expire together, at most `TTL_MS` after it has returned. */
async function setTtl({ node, operator, ledger }: Stage, records: readonly RecordKey[]): Promise<void> {
  const dueMs = performance.now() + TTL_MS;
  await forEach(records, (record) =>
    operator.persist("setting a TTL", node, (caller) => {
      const ttl = Math.max(1, Math.round(dueMs - performance.now()));
      const path = `/v1/ops/${record.bucket}/${record.key}?ttl=${ttl}ms`;
      // After an attempt with an unknown outcome, the record may have expired.
      const call = { method: "POST", path, body: jsonBody({ ops: [] }), onData: discard, mayBeAbsent: true };
      return ledger.record([[record, null]], () => send(caller, call));
    }),
  );
}

export const expiry: BackgroundLoad = {
  ...OF_RECORDS,
  async prepare(stage) {
    const records = await filled(stage, "");
    return async () => {
      await setTtl(stage, records);
      await stage.operator.pause(TTL_MS);
    };
  },
};

interface Progress {
  readonly state: string;
  readonly problems?: readonly string[];
}

/** Starts an operation, and waits until it is done. If a restart has made it fail, it is started again. */
async function complete<T>(stage: Stage, start: Call, progressOf: (status: T) => Progress): Promise<void> {
  const { node, operator } = stage;
  let location: string | undefined;
  await operator.persist(`${start.method} ${start.path}`, node, async (caller) => {
    location ??= (await send(caller, start)).location ?? start.path;
    const progress = progressOf(await sendForJson<T>(caller, { path: location }));
    if (progress.state === "running") return false;
    if (progress.state === "done" && !progress.problems?.length) return true;
    location = undefined;
    throw new Setback("unavailable", JSON.stringify(progress));
  });
}

export const prefixDeletes: BackgroundLoad = {
  ...OF_RECORDS,
  async prepare(stage) {
    const changes = (await filled(stage, "")).map((record) => [record, null] as const);
    const start = { method: "DELETE", path: `/v1/kv/${bucketOf(stage)}?prefix=${stage.id}/` };
    return () => stage.ledger.record(changes, () => complete<Progress>(stage, start, (status) => status));
  },
};

/** While the node is down, one dataset expires, one is deleted key by key, and one is written. */
const restartBy = (signal: NodeJS.Signals): BackgroundLoad => ({
  ...OF_RECORDS,
  restarts: true,
  async prepare(stage) {
    const { node, restartable, nodes, operator, ledger, datasets, bytes } = stage;
    const [expiring, deleted] = [await filled(stage, "expiring/"), await filled(stage, "deleted/")];
    return async () => {
      await setTtl(stage, expiring);
      const expiredMs = performance.now() + TTL_MS;
      await nodes.stop(restartable, signal);
      await forEach(deleted, (record) =>
        operator.persist("deleting", node, (caller) => remove(caller, ledger, record)),
      );
      await datasets.fill(node, datasets.keys(bucketOf(stage), `${stage.id}/missed/`, bytes), bytes);
      await operator.pause(Math.max(0, expiredMs - performance.now()));
      await nodes.start(restartable);
      await operator.ready(restartable);
    };
  },
});

export const restarts: BackgroundLoad = restartBy("SIGTERM");
export const kills: BackgroundLoad = restartBy("SIGKILL");

export const repair: BackgroundLoad = {
  ...OF_RECORDS,
  async prepare(stage) {
    await stage.datasets.shared(stage.bytes, stage.isInHome);
    return () => complete<Progress>(stage, { method: "POST", path: "/cluster/repair" }, (status) => status);
  },
};

/** A bucket moves into the home or out of it, while one client writes to it. That client leaves with the others: a move waits for as
 *  long as its last round would be slow. */
export const moves: BackgroundLoad = {
  ...OF_RECORDS,
  async prepare(stage) {
    const { id, bytes, isInHome, node, rng, operator, ledger } = stage;
    await stage.nodes.needHome();
    const bucket = bucketNamed(id, isInHome);
    await filled(stage, "", bucket);
    const body = jsonBody({ to: isInHome ? "everywhere" : HOME.name });
    const start = { method: "POST", path: `/v1/buckets/${bucket}/move?timeoutMs=30000`, body };
    return async (round) => {
      let isMoving = true;
      const write = async (): Promise<void> => {
        for (let turn = 0; isMoving && !round.isOver; turn++) {
          const [record, value] = [recordAt(bucket, `changing/${turn % 16}`), jsonValue(rng, bytes)];
          const more = { refusals: ["bucket-closed", "moved"] };
          await operator.persist("writing during a move", node, (caller) => put(caller, ledger, record, value, more));
          await operator.pause(250);
        }
      };
      const move = complete<Progress>(stage, start, (status) => status).finally(() => {
        isMoving = false;
      });
      await Promise.all([move, write()]);
    };
  },
};

interface BackupStatus {
  readonly run: {
    readonly state: string;
    readonly reason: string | null;
    readonly shards?: { readonly failed: readonly { readonly reason: string }[] };
  };
}

/** A full backup, and one of the changes since then. */
export const backups: BackgroundLoad = {
  ...OF_RECORDS,
  async prepare(stage) {
    await stage.datasets.shared(stage.bytes, stage.isInHome);
    // A scheduled backup may be running.
    const start = { method: "POST", path: "/v1/backup", refusals: ["backup-running"] };
    const backUp = (full: boolean): Promise<void> =>
      complete<BackupStatus>(stage, { ...start, body: jsonBody({ full }) }, ({ run }) => ({
        state: run.state,
        problems: [run, ...(run.shards?.failed ?? [])].flatMap(({ reason }) => reason ?? []),
      }));
    return async () => {
      await backUp(true);
      await filled(stage, "");
      await backUp(false);
    };
  },
};
