import { gunzipSync } from "node:zlib";
import type { SimCluster } from "../../sim/cluster.ts";
import { foldersAt } from "../../sim/homes.ts";

export function hasText(value: unknown, text: string): boolean {
  if (value instanceof Uint8Array) return Buffer.from(value).includes(text);
  if (value instanceof Map || value instanceof Set) return [...value].some((one) => hasText(one, text));
  return typeof value === "object" && value !== null && Object.values(value).some((one) => hasText(one, text));
}

const unzipped = (bytes: Uint8Array): Uint8Array =>
  bytes[0] === 0x1f && bytes[1] === 0x8b ? gunzipSync(bytes) : bytes;

/** The stores, the folders of chunks and the files of backups in which a text can be read. */
export function placesWith(c: SimCluster, text: string, nodes: readonly string[] = c.names): string[] {
  const stores = nodes.flatMap((node) =>
    ["/data", ...foldersAt(c, node).map((name) => `/data/shards/${name}`)]
      .filter((folder) => hasText(c.member(node).node?.disk.snapshot(folder), text))
      .map((folder) => `${node} ${folder}`),
  );
  const chunks = nodes.filter((node) => hasText(c.member(node).node?.disk.blobFolders, text));
  const files = [...c.kernel.places.values()].flatMap((place) => [...place]);
  return [
    ...stores,
    ...chunks.map((node) => `${node} chunks`),
    ...files.filter(([, { bytes }]) => hasText(unzipped(bytes), text)).map(([name]) => name),
  ];
}
