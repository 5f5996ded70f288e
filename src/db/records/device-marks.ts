import { hashKey } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { toBase64Url } from "../../kernel/bytes.ts";
import { marksOfDevice } from "../../kernel/device-mark-keys.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";

// Where the marks of a device are stored. A mark says which of the device's edits were applied, long after nodes have forgotten their
// receipts (edits/marks.ts).

/** A device that is inactive for longer loses its mark. A higher value keeps the marks of abandoned devices for longer. */
export const MARK_TTL_MS: number = 400 * 86_400_000;
const HASH_BYTES = 16;
export const DEVICE_CHARS_MAX = 64;
export const DEVICE = new RegExp(`^[\\w-]{1,${DEVICE_CHARS_MAX}}$`);

/** The key prefix of a device's marks. Each caller has its own namespace of devices. */
export function marksOf({ env, config }: LocalShard, { caller }: Pick<Context, "caller">, device: string): string {
  if (!DEVICE.test(device)) throw new InputError("bad-device", "a device's id is 1 to 64 of A-Z a-z 0-9 _ -");
  return marksOfDevice(toBase64Url(hashKey(env.sha256, config.cluster.salt, device, caller.name).slice(0, HASH_BYTES)));
}
