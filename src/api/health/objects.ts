import type { RowKey } from "../../storage/store.ts";
import type { HttpDeps } from "../http/deps.ts";
import { type Finding, found, type MayRead } from "./finding.ts";

// The health check of the objects whose chunks this node stores.

/** The health check `objects`. Null in a cluster without objects. */
export function objectsFinding({ chunks }: Pick<HttpDeps, "chunks">, mayRead: MayRead): Finding | null {
  const figures = chunks?.figures();
  if (!figures) return null;
  const { incomplete, firstIncomplete, trouble, stopsSweeps } = figures;
  if (stopsSweeps) {
    const cause = `no node that can be reached has the list of chunks of ${objectText(stopsSweeps, mayRead)}`;
    const cure = "Bring back the nodes that are away. If none is, delete that object with all its versions";
    return found(false, `this node deletes no files, because ${cause}. ${cure}`);
  }
  if (incomplete === 0) return found(true, "this node has the files of all objects");
  const lack =
    incomplete === null ? "this node looks for files that it lacks" : `${incomplete} objects lack files here`;
  if (trouble === null) return found(true, lack);
  return found(
    false,
    `${lack}: ${trouble}${firstIncomplete ? `; one is ${objectText(firstIncomplete, mayRead)}` : ""}`,
  );
}

/** Everybody who may ask for health learns the bucket. The key is for those who may read it. */
function objectText({ bucket, key }: RowKey, mayRead: MayRead): string {
  return mayRead(bucket)
    ? `object ${JSON.stringify(key)} in bucket ${bucket}`
    : `an object in bucket ${bucket} (this node names it to the bucket's readers)`;
}
