import { parentPort } from "node:worker_threads";
import { InputError, present } from "../../../kernel/assert.ts";
import { sha256 } from "../../../runtime/env/real/env.ts";
import { releaseMemoryWhenQuiet } from "../../../runtime/env/real/release-memory.ts";
import type { EngineName, OpenDocument, PastEdit } from "../engine.ts";
import { engineOf } from "../engines.ts";

// The worker thread of the document engines. It can be terminated if a call never returns.

type Updates = readonly Uint8Array[];

export type Job =
  | { readonly do: "open"; readonly engine: EngineName; readonly doc: number; readonly updates: Updates }
  | { readonly do: "fold"; readonly how: "merge" | "compact"; readonly engine: EngineName; readonly updates: Updates }
  | { readonly do: "undo"; readonly engine: EngineName; readonly edits: readonly PastEdit[] }
  | { readonly do: "rewrite"; readonly doc: number; readonly text: string; readonly field: string | undefined }
  | { readonly do: "ask"; readonly doc: number; readonly what: EngineMethod; readonly args: readonly unknown[] }
  | { readonly do: "close"; readonly doc: number };

export type EngineMethod =
  "apply" | "has" | "encode" | "summary" | "json" | "text" | "follow" | "receive" | "next" | "forget";

/** `slug` is that of an InputError; null for other errors. `heapBytes` is that of the job's document, if it has one. */
export type EngineReply =
  | { readonly id: number; readonly ok: true; readonly value: unknown; readonly heapBytes: number }
  | { readonly id: number; readonly ok: false; readonly slug: string | null; readonly message: string };

const port = present(parentPort, "this file runs in a thread");
const documents = new Map<number, OpenDocument>();

async function run(job: Job): Promise<unknown> {
  if (job.do === "open") {
    const engine = await engineOf(job.engine);
    documents.set(job.doc, await engine.open(job.updates));
    return null;
  }
  if (job.do === "fold") return (await engineOf(job.engine))[job.how](job.updates);
  if (job.do === "undo") return (await engineOf(job.engine)).undo(job.edits, sha256);
  const doc = present(documents.get(job.doc), "it was opened");
  if (job.do === "rewrite") return doc.rewrite(job.text, { field: job.field, sha256 });
  if (job.do === "ask") return callMethod(doc, job.what, job.args);
  documents.delete(job.doc);
  return doc.close();
}

function callMethod(doc: OpenDocument, what: EngineMethod, args: readonly unknown[]): unknown {
  const method = doc[what] as ((...args: readonly unknown[]) => unknown) | undefined;
  return method?.apply(doc, [...args]);
}

port.on("message", ({ id, job }: { readonly id: number; readonly job: Job }) => {
  const heapBytes = (): number => ("doc" in job && documents.get(job.doc)?.heapBytes()) || 0;
  run(job)
    .then((value = null) => port.postMessage({ id, ok: true, value, heapBytes: heapBytes() } satisfies EngineReply))
    .catch((error: unknown) => {
      const slug = error instanceof InputError ? error.slug : null;
      const message = error instanceof Error ? error.message : String(error);
      port.postMessage({ id, ok: false, slug, message } satisfies EngineReply);
    });
});

releaseMemoryWhenQuiet();
