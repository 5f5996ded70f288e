import { fromUtf8, utf8 } from "../../../kernel/bytes.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import type { Archive } from "./archive.ts";
import type { BackupFile, Manifest } from "./manifest.ts";

// The lists of the object chunks that backups need (docs/reference/backup-format.md, Backup format).

const DAY_MS = 86_400_000;
/** A chunk that no backup lists is kept this long after it was stored, because its backup may still be running. */
export const CHUNK_STAYS_MS: number = 7 * DAY_MS;
/** A backup reuses a chunk that is younger than this, so it continues where an interrupted backup stopped. The backup then has the
 *  difference to `CHUNK_STAYS_MS` to store its manifest. */
export const CHUNK_YOUNG_MS: number = 3 * DAY_MS;
/** A list that reaches this size continues in another file. */
const LIST_CHARS = 4 * 2 ** 20;

/** All files of a backup except its chunks. */
export function filesOf({ files, runs, chunks }: Manifest): readonly BackupFile[] {
  return [...files, ...(runs?.files ?? []), ...(chunks?.files ?? [])];
}

/** @param sizeOf for a list of chunks: the stored size of the chunk that a line names */
export async function putLines(
  archive: Archive,
  kind: "held" | "wanted",
  lines: Iterable<string>,
  sizeOf?: (line: string) => number,
): Promise<BackupFile[]> {
  const lists: { text: string; chunkBytes: number }[] = [];
  for (const line of lines) {
    const last = lists.at(-1);
    const list = last && last.text.length < LIST_CHARS ? last : { text: "", chunkBytes: 0 };
    if (list !== last) lists.push(list);
    list.text += `${line}\n`;
    list.chunkBytes += sizeOf?.(line) ?? 0;
  }
  return mapConcurrently(lists, async ({ text, chunkBytes }) => ({
    ...(await archive.put(kind, utf8(text))),
    ...(sizeOf && { chunkBytes }),
  }));
}

/** Calls `take` with each line of the lists of one kind. A list that several backups refer to is read only once. */
export async function eachLine(
  archive: Archive,
  kind: "held" | "wanted",
  files: readonly BackupFile[],
  take: (line: string) => void,
): Promise<void> {
  const lists = new Map(files.filter((file) => file.kind === kind).map((file) => [file.name, file]));
  await mapConcurrently([...lists.values()], async (file) => {
    const lines = fromUtf8(await archive.get(file)).split("\n");
    for (const line of lines.slice(0, -1)) take(line);
  });
}

/** The paths of the chunks that these lists name. */
export async function heldBy(archive: Archive, files: readonly BackupFile[]): Promise<Set<string>> {
  const paths = new Set<string>();
  await eachLine(archive, "held", files, (name) => paths.add(archive.pathOfChunk(name)));
  return paths;
}
