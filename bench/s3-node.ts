import { somePort } from "./member.ts";
import { type BenchNode, withNodes } from "./nodes.ts";
import { ask } from "./s3-client.ts";

export const S3_URL = `http://127.0.0.1:${somePort(24_000)}`;

/** Runs one node that serves the bucket `box` at `S3_URL`. */
export function withBox<T>(measure: (node: BenchNode) => Promise<T>): Promise<T> {
  const prepared = ([node]: BenchNode[]): Promise<T> =>
    ask("PUT", `${S3_URL}/box`).then(() => measure(node as BenchNode));
  return withNodes(["a"], prepared, { settings: () => ["--s3.bind", new URL(S3_URL).host] });
}
