import { encodeElement } from "../../crdt/index.ts";
import type { Context } from "../../src/db/context.ts";
import type { LocalShard } from "../../src/db/local-shard.ts";
import { marksOf } from "../../src/db/records/device-marks.ts";
import { markKey } from "../../src/kernel/device-mark-keys.ts";
import type { ClientWrite } from "../../src/replica/api.ts";
import type { Config } from "../../src/runtime/config/types.ts";
import { makeTestEnv } from "../api/http/test-env.ts";

/** The mark that a node wrote below feature level 5, with a batch of an anonymous device. */
export function batchMark(config: Config, bucket: string, device: string, batch: string): ClientWrite {
  const caller = { name: "anonymous" } as Context["caller"];
  const marks = marksOf({ env: makeTestEnv(1).env, config } as unknown as LocalShard, { caller }, device);
  return {
    bucket,
    key: markKey(marks, 0),
    seen: "blind",
    author: caller.name,
    requestId: batch,
    ops: [
      { path: [], slot: { op: "clear" } },
      { path: [], slot: { op: "add", elements: [encodeElement(batch)] } },
    ],
  };
}
