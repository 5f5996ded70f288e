import { createHash } from "node:crypto";
import { PART_BYTES } from "../../client/files.ts";
import { keyPath, type NodeClient, type Problem, type RequestOptions } from "../framework/http-client.ts";

// Stores bytes that are too large for a value as a file under the same key. The node's limits decide which bytes these are, so whatever
// a cluster accepts as a value stays a value.

/** No setting allows a larger value. */
const VALUE_BYTES_MAX = 8 * 1024 ** 2;
const TOO_LARGE: ReadonlySet<string> = new Set(["value-too-large", "row-too-large", "line-too-large"]);
/** These responses refuse one file. Any other error stops the import, which can then be resumed. */
const REFUSALS: readonly number[] = [400, 403, 409, 413, 422, 507];

/** The content of an import line whose whole value is bytes. */
export interface BytesRecord {
  readonly bucket: string;
  readonly key: string;
  readonly contentType: string;
  readonly base64: string;
}

export interface UploadOptions {
  readonly client: NodeClient;
  readonly isDryRun: boolean;
  /** Set in a named import, whose records are written only once. */
  readonly name: string | null;
}

export class FileUploads {
  readonly #onStored: (key: string) => void;
  /** The length in base64 from which the node is known to refuse a value. Such lines aren't sent to it. */
  #refusedLength = Math.ceil(VALUE_BYTES_MAX / 3) * 4 + 1;

  constructor(onStored: (key: string) => void) {
    this.#onStored = onStored;
  }

  /** Returns the line's record if the node is sure to refuse it for its size. */
  oversized(line: Uint8Array): BytesRecord | null {
    const record = line.length < this.#refusedLength ? null : bytesRecordIn(line);
    return record && record.base64.length >= this.#refusedLength ? record : null;
  }

  /** Returns the record of a line that the node has refused, if a file would avoid the refusal. */
  refused(line: Uint8Array, slug: string): BytesRecord | null {
    const record = TOO_LARGE.has(slug) ? bytesRecordIn(line) : null;
    // Values of different sizes can have the same length in base64, so only a longer one is sure to be refused.
    if (record && slug === "value-too-large")
      this.#refusedLength = Math.min(this.#refusedLength, record.base64.length + 1);
    return record;
  }

  /** Returns why the node refuses the file; null if it is stored. */
  async store(record: BytesRecord, options: UploadOptions): Promise<string | null> {
    const problem = await upload(record, options);
    if (problem)
      return `too large for a value (limits.value_bytes), and refused as a file: ${problem.detail ?? problem.title}`;
    this.#onStored(record.key);
    return null;
  }
}

function bytesRecordIn(line: Uint8Array): BytesRecord | null {
  const { bucket, key, contentType, value } = JSON.parse(new TextDecoder().decode(line));
  const base64: unknown = value?.$b64;
  return typeof contentType === "string" && typeof base64 === "string" ? { bucket, key, contentType, base64 } : null;
}

async function upload(record: BytesRecord, { client, isDryRun, name }: UploadOptions): Promise<Problem | null> {
  const { bucket, key, contentType: type } = record;
  const bytes = Buffer.from(record.base64, "base64");
  // The id depends on the content, so a repeated import finds its file in the record and uploads nothing.
  const id = createHash("sha256").update(`${bucket}/${key}\n`).update(bytes).digest("hex").slice(0, 32);
  const pathOf = (query: Record<string, string> = {}): string =>
    keyPath("/v1/uploads", bucket, key, { upload: id, ...query });
  const problemOf = async (method: string, path: string, options: RequestOptions = {}): Promise<Problem | null> => {
    const response = await client.request(method, path, { ...options, allow: REFUSALS });
    const text = await response.text();
    if (response.ok) return null;
    // A proxy in front of the node may refuse a part with a page of its own.
    const isProblem = response.headers.get("content-type")?.includes("json");
    return isProblem ? JSON.parse(text) : { type: "", title: `status ${response.status}`, status: response.status };
  };
  // Listing the parts checks the caller's rights.
  if (isDryRun) return problemOf("GET", pathOf());
  const attach = (): Promise<Problem | null> =>
    problemOf("POST", keyPath("/v1/ops", bucket, key), {
      body: JSON.stringify({ ops: [{ op: "attach", upload: id, size: bytes.length, type }] }),
      headers: {
        "content-type": "application/json",
        ...(name !== null && { "idempotency-key": createHash("sha256").update(`${name} ${id}`).digest("hex") }),
      },
    });
  let problem = await attach();
  if (problem?.type !== "upload-incomplete") return problem;
  problem = null;
  for (let part = 0; !problem && part * PART_BYTES < bytes.length; part++) {
    const body = bytes.subarray(part * PART_BYTES, (part + 1) * PART_BYTES);
    problem = await problemOf("PUT", pathOf({ part: String(part) }), { body });
  }
  problem ??= await attach();
  // The parts would count against the bucket's quota for a day.
  if (problem) await problemOf("DELETE", pathOf());
  return problem;
}
