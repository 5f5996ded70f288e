import type { VersionVector } from "../../../crdt/index.ts";
import { ActorIndex, VersionVector as Vector } from "../../../crdt/index.ts";
import { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { encodeControl, encodeLog, encodeRows } from "../../../src/cluster/backup/archive/contents.ts";
import type { ArchiveEnv } from "../../../src/cluster/backup/archive/encryption.ts";
import type { BackedUpPartition, BackupFile, Manifest } from "../../../src/cluster/backup/archive/manifest.ts";
import type { Table, WithTable } from "../../../src/cluster/backup/archive/runs.ts";
import { toBase64, utf8 } from "../../../src/kernel/bytes.ts";
import type { ActorId } from "../../../src/kernel/ids.ts";
import { makeAead } from "../../../src/runtime/env/real/aead.ts";
import { sha256 } from "../../../src/runtime/env/real/env.ts";
import { memoryArchives, type Places } from "../../sim/archives.ts";

export const DAY_MS = 86_400_000;
export const T0 = Date.parse("2026-03-02T10:00:00Z");

/** An Env with places for backups in memory. */
export function archiveEnv(places: Places = new Map(), nowMs: () => number = () => T0): ArchiveEnv {
  let nonces = 0;
  const nonce = (): Uint8Array => new Uint8Array(12).fill(++nonces);
  return { sha256, aead: makeAead(nonce), archives: memoryArchives(places, nowMs) };
}

/** A vector such as `{ eu: 5, us: 2 }`: the last seq of one run of each node. */
export type Seqs = Readonly<Record<string, number>>;

export function vectorOf(seqs: Seqs): VersionVector {
  return new Vector(Object.entries(seqs).map(([node, seq]) => [`${node}@1.00000000` as ActorId, seq]));
}

export const encoded = (seqs: Seqs): string => toBase64(vectorOf(seqs).encode());

export interface Part {
  readonly rowsAt?: Seqs;
  readonly from: Seqs;
  readonly to: Seqs;
}

const NO_TABLE: Table = { actors: new ActorIndex(), vectors: [] };

/** A manifest of two partitions. Its files are named by what they are. */
export function manifestOf(atMs: number, parts: readonly [Part, Part], more: Partial<Manifest> = {}): WithTable {
  const file = (kind: BackupFile["kind"], partitions?: number[]): BackupFile => ({
    kind,
    name: `${kind} of ${(atMs - T0) / 1000}`,
    sizeBytes: 1,
    ...(partitions && { partitions }),
  });
  const withRows = [0, 1].filter((partition) => parts[partition]?.rowsAt);
  return {
    format: 1,
    cluster: { id: "birds-1", name: "birds" },
    replica: "everywhere",
    node: "eu",
    atMs,
    before: null,
    featureLevel: 3,
    layout: { partitionBits: 1, leafBits: 10 },
    partitions: parts.map(
      ({ rowsAt, from, to }): BackedUpPartition => ({
        rowsAt: rowsAt ? encoded(rowsAt) : null,
        from: encoded(from),
        to: encoded(to),
        digest: "00",
        records: 1,
      }),
    ),
    files: [...(withRows.length > 0 ? [file("rows", withRows)] : []), file("log", [0, 1]), file("control")],
    owners: [],
    bucketKeys: [],
    table: NO_TABLE,
    ...more,
  };
}

/** Stores a backup of two partitions whose files have real content.
 *  @returns its name */
export async function backUp(archive: Archive, atMs: number, parts: readonly [Part, Part], before: string | null) {
  const files: BackupFile[] = [];
  const withRows = parts.flatMap(({ rowsAt }, partition) => (rowsAt ? [{ partition, rowsAt }] : []));
  if (withRows.length > 0) {
    const sections = withRows.map(({ partition, rowsAt }) => ({
      partition,
      vector: vectorOf(rowsAt).encode(),
      rows: [
        { bucket: "b", key: `k${partition}`, slot: 2 ** 31 * partition, conflict: false, body: utf8(`at ${atMs}`) },
      ],
    }));
    files.push(
      await archive.put(
        "rows",
        encodeRows(sections),
        withRows.map(({ partition }) => partition),
      ),
    );
  }
  files.push(await archive.put("log", encodeLog([{ partition: 0, atMs, body: utf8(`entry of ${atMs}`) }]), [0]));
  files.push(await archive.put("control", encodeControl({ state: utf8("{}"), salt: "00", bucketKeys: null })));
  return archive.putManifest(manifestOf(atMs, parts, { files, before }));
}

/** Three backups of an hour: all rows, then twice the log alone. */
export async function threeBackups(env: ArchiveEnv, key: Uint8Array | null): Promise<Archive> {
  const archive = new Archive(env, env.archives.open("memory"), "birds-1", key);
  const steps = [{ eu: 5 }, { eu: 8, us: 2 }, { eu: 9, us: 4 }];
  let before: string | null = null;
  for (const [i, to] of steps.entries()) {
    const from = steps[i - 1] ?? to;
    const part: Part = { ...(i === 0 && { rowsAt: to }), from, to };
    before = await backUp(archive, T0 + i * 900_000, [part, part], before);
  }
  return archive;
}
