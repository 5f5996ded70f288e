import { InputError } from "../kernel/assert.ts";
import { isWellFormed, utf8 } from "../kernel/bytes.ts";
import { isMarkKey } from "../kernel/device-mark-keys.ts";
import { memoizeLast } from "../kernel/memoize-last.ts";

// Validates the bucket names and keys that clients send, and the reason that a client may attach to a write.

const isBucket = memoizeLast((name) => /^[a-z0-9._-]{1,64}$/.test(name));

/** Throws `bad-bucket`, `reserved-bucket`. */
export function checkBucket(bucket: string): string {
  if (isBucket(bucket)) return bucket;
  if (bucket.startsWith("$"))
    throw new InputError("reserved-bucket", "bucket names that start with $ are reserved: choose another name");
  throw new InputError(
    "bad-bucket",
    `a bucket's name must have 1 to 64 of the characters a-z 0-9 . _ -, but this name is ${JSON.stringify(bucket.slice(0, 80))}`,
  );
}

/** Throws `bad-key`, `key-too-large`. */
export function checkKey(key: string, keyBytes: number): string {
  if (key === "") throw new InputError("bad-key", "a key has at least one byte");
  if (!isWellFormed(key))
    throw new InputError("bad-key", "a key must be valid Unicode: this one holds half a surrogate pair");
  if (isMarkKey(key)) throw new InputError("bad-key", "keys that begin with U+10FFFF and mark/ are reserved");
  // A UTF-16 unit takes at most three bytes, so most keys need no exact count.
  const bytes = key.length * 3 <= keyBytes ? 0 : utf8(key).length;
  if (bytes > keyBytes)
    throw new InputError("key-too-large", `key is ${bytes} bytes; the limit is ${keyBytes} (limits.key_bytes)`);
  return key;
}

export function checkReason(reason: string): string {
  if (reason.length > 256) throw new InputError("reason-too-long", "a reason has at most 256 characters");
  return reason;
}
