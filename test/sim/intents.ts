import { UPDATE_TYPE } from "./editor.ts";
import type { PlainRequest } from "./http.ts";
import type { Intent } from "./workload.ts";

// How the writes of clients travel.

export function requestOf({ key, wire }: Intent, headers: Record<string, string>): PlainRequest {
  const path = `/v1/kv/${key.bucket}/${key.key}`;
  const json = { ...headers, "content-type": "application/json" };
  switch (wire.call) {
    case "put":
      return { method: "PUT", path, headers: json, body: JSON.stringify(wire.value) };
    case "delete":
      return { method: "DELETE", path, headers };
    case "ops":
      return {
        method: "POST",
        path: `/v1/ops/${key.bucket}/${key.key}`,
        headers: json,
        body: JSON.stringify({ ops: wire.ops }),
      };
    case "edit":
      return {
        method: "POST",
        path: `/v1/documents/${key.bucket}/${key.key}`,
        headers: { ...headers, "content-type": UPDATE_TYPE },
        body: wire.update,
      };
  }
}

export function itemOf({ key: { bucket, key }, wire }: Intent): Record<string, unknown> {
  switch (wire.call) {
    case "put":
      return { action: "put", bucket, key, value: wire.value };
    case "delete":
      return { action: "delete", bucket, key };
    case "ops":
      return { action: "ops", bucket, key, ops: wire.ops };
    case "edit":
      throw new Error("an edit of a document is a request of its own");
  }
}
