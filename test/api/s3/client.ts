import { createHash } from "node:crypto";
import { type Xml, xmlOf } from "../../../src/api/s3/wire/xml.ts";
import { Chunker } from "../../../src/db/objects/chunker.ts";
import { present } from "../../../src/kernel/assert.ts";
import type { RunningNode } from "../../../src/node/node.ts";
import type { Pins } from "../../../src/replica/chunks/chunk-store.ts";
import type { Body, Piece } from "../../../src/storage/blobs/manifest.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { movesEnded } from "../../sim/moves.ts";
import { askAt, type Reply, type Sent } from "../gateway/ports.ts";

// A client of S3 for simulated clusters. It doesn't sign: real clients do that in test/e2e.

export const PORT = 9000;
export const S3 = { "s3.bind": `HOST:${PORT}` } as const;

export const md5 = (bytes: Uint8Array | string): string => createHash("md5").update(bytes).digest("hex");

/** Bytes that differ by their name, and from chunk to chunk. */
export function content(name: string, size = 5_000): Buffer<ArrayBuffer> {
  const bytes = Buffer.alloc(size, name);
  for (let at = 0; at + 4 <= size; at += 2 ** 20) bytes.writeUInt32BE(at, at);
  return bytes;
}

export function textsOf({ text }: Pick<Reply, "text">, element: string): string[] {
  return [...text.matchAll(new RegExp(`<${element}>(.*?)</${element}>`, "gs"))].map(([, one = ""]) =>
    one.replaceAll("&quot;", ""),
  );
}

/** Such as `404 NoSuchKey`, or `200`. */
export const outcomeOf = (reply: Reply): string => [reply.status, ...textsOf(reply, "Code")].join(" ");

export class Client {
  readonly #cluster: SimCluster;
  readonly node: string;

  constructor(cluster: SimCluster, node: string) {
    this.#cluster = cluster;
    this.node = node;
  }

  get chunks(): RunningNode["chunks"] {
    return present(this.#cluster.member(this.node).running, "the node runs").chunks;
  }

  get files(): Map<string, Uint8Array> {
    return present(this.#cluster.member(this.node).node, "the node has a disk").disk.blobs.blobs;
  }

  /** Makes a body of chunks that this node has, without an upload of their size. */
  bodyOf(pins: Pins, pieces: readonly Piece[]): Promise<Body> {
    const { chunkStore, fetcher } = this.chunks;
    const { env } = present(this.#cluster.member(this.node).node, "the node runs");
    return new Chunker(
      { ...env, isBusy: () => false },
      {
        put: (bytes) => chunkStore.add(pins, bytes),
        get: (name) => fetcher.read(pins, name),
        pin: async () => {},
      },
    ).of(pieces, undefined);
  }

  ask(request: string, body?: Sent["body"], headers: Sent["headers"] = {}): Promise<Reply> {
    // Real clients give an empty PUT a length, too.
    const sent = body ?? (request.startsWith("PUT") ? "" : undefined);
    return askAt(this.#cluster, this.node, PORT, request, { headers, ...(sent !== undefined && { body: sent }) });
  }

  async tries(request: string, body?: Sent["body"], headers?: Sent["headers"]): Promise<string> {
    return outcomeOf(await this.ask(request, body, headers));
  }

  setVersioning(bucket: string, status: string): Promise<string> {
    return this.tries(
      `PUT ${bucket}?versioning`,
      `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`,
    );
  }

  setTags(path: string, tags: Readonly<Record<string, string>>): Promise<string> {
    const Tag = Object.entries(tags).map(([Key, Value]) => ({ Key, Value }));
    return this.tries(`PUT ${path}${path.includes("?") ? "&" : "?"}tagging`, xmlOf("Tagging", { TagSet: { Tag } }));
  }

  /** The values only. */
  async tags(path: string): Promise<string[]> {
    return textsOf(await this.ask(`GET ${path}${path.includes("?") ? "&" : "?"}tagging`), "Value");
  }

  setLifecycle(bucket: string, ...rules: Xml[]): Promise<string> {
    const Rule = rules.map((rule) => ({ Status: "Enabled", ...rule }));
    return this.tries(`PUT ${bucket}?lifecycle`, xmlOf("LifecycleConfiguration", { Rule }));
  }

  async begin(path: string): Promise<string> {
    return textsOf(await this.ask(`POST ${path}?uploads`), "UploadId")[0] ?? "";
  }

  complete(path: string, upload: string, parts: readonly Uint8Array[], headers?: Sent["headers"]): Promise<Reply> {
    const named = parts.map((part, at) => `<Part><PartNumber>${at + 1}</PartNumber><ETag>"${md5(part)}"</ETag></Part>`);
    return this.ask(
      `POST ${path}?uploadId=${upload}`,
      `<CompleteMultipartUpload>${named.join("")}</CompleteMultipartUpload>`,
      headers,
    );
  }

  /** The versions of a bucket that are no delete markers. */
  async versions(bucket: string): Promise<{ key: string; id: string; etag: string; isLatest: boolean }[]> {
    return textsOf(await this.ask(`GET ${bucket}?versions`), "Version").map((text) => {
      const [key = "", id = "", etag = "", latest] = ["Key", "VersionId", "ETag", "IsLatest"].map(
        (name) => textsOf({ text }, name)[0],
      );
      return { key, id, etag, isLatest: latest === "true" };
    });
  }
}

/** Waits until all nodes have the same records, and the chunks that these name. */
export async function settled(c: SimCluster): Promise<void> {
  await c.converged();
  await movesEnded(c);
  const hasAll = (name: string): boolean => c.member(name).running?.placement.chunks.figures()?.incomplete === 0;
  await c.until(() => c.names.every(hasAll), 70_000, "all nodes have all chunks");
}
