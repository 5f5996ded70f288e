import { z } from "zod";
import { InputError } from "../../../kernel/assert.ts";
import { fromUtf8, utf8 } from "../../../kernel/bytes.ts";

// The manifest of a backup and its versioned encoding. Storing it is what commits the backup.

/** The formats that this version reads. docs/reference/backup-format.md describes them. */
const FORMATS = [1, 2] as const;
/** The format of new backups. */
export const FORMAT: Manifest["format"] = 2;

/** One backup: its files, and the state of the cluster when it was made. A reader drops fields that it doesn't know. */
export interface Manifest {
  /** Format 2 has `runs`. Clusters below feature level 5 wrote format 1. */
  readonly format: (typeof FORMATS)[number];
  readonly cluster: { readonly id: string; readonly name: string };
  /** Which replica's data this is: `everywhere`, or a shard such as `eu.7`. */
  readonly replica: string;
  /** The node that made the backup. */
  readonly node: string;
  readonly atMs: number;
  /** The name of the manifest that this backup continues; null for a first backup. */
  readonly before: string | null;
  readonly featureLevel: number;
  /** True if the node refused clients without a token. Absent in backups of earlier releases. */
  readonly requiresToken?: boolean | undefined;
  /** The version of the backup's configuration. Versions with different `founding` can't be compared. Absent in older backups. */
  readonly configuration?: { readonly founding: string; readonly version: number } | undefined;
  /** The homes in that configuration, each with the number of its first shard. Absent if there are none. */
  readonly homes?:
    | readonly {
        readonly home: string;
        readonly first: number;
        readonly shards: number;
        /** A generation of a resharding in which no bucket lives. */
        readonly isVacant?: boolean | undefined;
      }[]
    | undefined;
  readonly layout: { readonly partitionBits: number; readonly leafBits: number };
  /** By partition. */
  readonly partitions: readonly BackedUpPartition[];
  readonly files: readonly BackupFile[];
  readonly runs?: BackedUpRuns | undefined;
  /** Absent if the backup needs no chunks of objects. */
  readonly chunks?: BackedUpChunks | undefined;
  /** Live objects and attached files whose bytes are not in the archive. Absent in backups of earlier releases. */
  readonly missingObjects?: number | undefined;
  /** The replication status of each other owner of the data. */
  readonly owners: readonly OwnerThen[];
  /** The regions of members and former members, by their ids. Absent unless a policy ranks values by regions. */
  readonly regions?: Readonly<Record<string, string>> | undefined;
  /** Encrypted buckets with the fingerprints of their keys; null: the key was destroyed. */
  readonly bucketKeys: readonly { readonly bucket: string; readonly fingerprint: string | null }[];
}

/** Vectors are in base64, as their differences from the table of runs. `vectorIn` (runs.ts) decodes them. */
export interface BackedUpPartition {
  /** The vector of the partition's rows among the files of this backup; null if it has none. */
  readonly rowsAt: string | null;
  /** The log entries in this backup's files lead from the vector `from` to the vector `to`. */
  readonly from: string;
  readonly to: string;
  /** The digest (hex) and the record count of the partition's data at the vector `to`. Null if the node that made the backup did not have
   *  all of that data itself: earlier backups may contain changes that this node never received. */
  readonly digest: string | null;
  readonly records: number | null;
}

/** The table of runs: a vector for each partition. A full backup stores one, and the backups that continue it refer to the same files. */
export interface BackedUpRuns {
  readonly files: readonly BackupFile[];
  /** The size of these files if this backup stored them, and else 0. */
  readonly sizeBytes: number;
}

export interface BackedUpChunks {
  /** `held` lists the chunks that the backups since the last full backup need. `wanted` lists the objects whose chunks no node supplied. */
  readonly files: readonly BackupFile[];
  /** The total size of the chunks that this backup added. */
  readonly sizeBytes: number;
  /** The number of wanted objects, deleted ones included. */
  readonly lacking: number;
}

export interface BackupFile {
  readonly kind: "rows" | "log" | "control" | "runs" | "held" | "wanted";
  /** The SHA-256 of the bytes as they are stored, in hex. */
  readonly name: string;
  readonly sizeBytes: number;
  /** The partitions in the file; absent: any. */
  readonly partitions?: readonly number[] | undefined;
  /** Only for the kind `held`: the total size of the listed chunks, as stored. Absent in backups of earlier releases. */
  readonly chunkBytes?: number | undefined;
}

export interface OwnerThen {
  readonly node: string;
  readonly region: string;
  /** True if the owner's writes were arriving, directly or through another node. */
  readonly isLinked: boolean;
  /** Entries that were still to come from this owner; null: unknown. */
  readonly behindEntries: number | null;
  /** The time of the last contact with this owner; null: never. */
  readonly heardMs: number | null;
}

/** A manifest as an archive returns it. */
export interface StoredManifest extends Manifest {
  readonly name: string;
  /** True if the files are encrypted. The manifest stores it under this name. */
  readonly isSealed: boolean;
}

const count = z.int().min(0);
const text = z.string().max(256);
const vector = z.string().regex(/^[A-Za-z0-9+/]*={0,2}$/);
const file = z.object({ name: z.string().regex(/^[0-9a-f]{64}$/), sizeBytes: count });

const schema = z.object({
  format: z.literal(FORMATS),
  cluster: z.object({ id: text, name: text }),
  replica: text,
  node: text,
  atMs: count,
  before: text.nullable(),
  featureLevel: count,
  requiresToken: z.boolean().optional(),
  configuration: z.object({ founding: text, version: count }).optional(),
  homes: z
    .array(z.object({ home: text, first: count, shards: count.max(2 ** 12), isVacant: z.boolean().optional() }))
    .max(2 ** 10)
    .optional(),
  layout: z.object({ partitionBits: count.max(16), leafBits: count.max(16) }),
  partitions: z.array(
    z.object({
      rowsAt: vector.nullable(),
      from: vector,
      to: vector,
      digest: z.string().nullable(),
      records: count.nullable(),
    }),
  ),
  files: z.array(file.extend({ kind: z.enum(["rows", "log", "control"]), partitions: z.array(count).optional() })),
  runs: z.object({ files: z.array(file.extend({ kind: z.literal("runs") })).min(1), sizeBytes: count }).optional(),
  chunks: z
    .object({
      files: z.array(file.extend({ kind: z.enum(["held", "wanted"]), chunkBytes: count.optional() })),
      sizeBytes: count,
      lacking: count,
    })
    .optional(),
  missingObjects: count.optional(),
  owners: z.array(
    z.object({
      node: text,
      region: text,
      isLinked: z.boolean(),
      behindEntries: count.nullable(),
      heardMs: count.nullable(),
    }),
  ),
  regions: z.record(text, text).optional(),
  bucketKeys: z.array(z.object({ bucket: text, fingerprint: text.nullable() })),
  isSealed: z.boolean(),
});

/** True if the backup has the rows of all partitions. */
export function isFullBackup({ partitions }: Manifest): boolean {
  return partitions.every(({ rowsAt }) => rowsAt !== null);
}

/** Earlier releases did not record which wanted objects were live, so all of them count. */
export function missingObjectsOf({ missingObjects, chunks }: Manifest): number {
  return missingObjects ?? chunks?.lacking ?? 0;
}

export function missingObjectsText(count: number): string {
  return (
    `the bytes of ${count} live objects or attached files are missing, because no reachable node had them. ` +
    "Bring back the nodes that are down, or upload again or delete what the health check `objects` names. Then run `starling backup now`"
  );
}

export function encodeManifest(manifest: Manifest, isSealed: boolean): Uint8Array {
  return utf8(`${JSON.stringify({ ...manifest, isSealed })}\n`);
}

/** Throws InputError `unknown-backup-format`, or `backup-damaged`. */
export function decodeManifest(name: string, bytes: Uint8Array): StoredManifest {
  const raw = jsonIn(bytes);
  const format = typeof raw === "object" && raw !== null && "format" in raw ? raw.format : undefined;
  if (typeof format === "number" && !FORMATS.some((known) => known === format))
    throw new InputError(
      "unknown-backup-format",
      `the backup ${name} has format ${format}, and this version of starling reads only formats ${FORMATS.join(" and ")}: use a later version`,
    );
  const parsed = schema.safeParse(raw);
  if (!parsed.success || !isConsistent(parsed.data))
    throw new InputError("backup-damaged", `the backup ${name} is damaged: its manifest isn't as it was written`);
  return { ...parsed.data, name };
}

function isConsistent({ format, runs, partitions, layout }: Manifest): boolean {
  return partitions.length === 2 ** layout.partitionBits && (format === 2) === (runs !== undefined);
}

/** Returns undefined if the bytes are not JSON. */
export function jsonIn(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(fromUtf8(bytes));
  } catch {
    return undefined;
  }
}
