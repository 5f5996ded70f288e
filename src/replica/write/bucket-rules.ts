import type { BackOp, Content, Op } from "../../../crdt/index.ts";
import { BRINGS_VALUES, slotTypeOf, slotTypeOfOp } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { isMarkKey, UPLOAD_KEYS } from "../../kernel/device-mark-keys.ts";
import { isHoldType } from "../escrow/hold.ts";
import { type BucketRule, type BucketRules, mustBeOpen } from "../types/bucket-rules.ts";
import type { ClientWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Enforces a bucket's settings and its quota on local writes.

/** Throws InputError if the bucket's settings forbid this local write. Entries of other nodes are never checked here
 *  (I3).
 *  @param usedBytes the bytes of the whole bucket, as far as this replica knows them */
export function checkBucketRule(request: ClientWrite, rule: BucketRule, usedBytes: number): void {
  const { bucket, ops, settles, endsHolds } = request;
  const valueOps = ops.filter(bringsValues);
  if (valueOps.length === 0) return;
  // A device's mark is exempt: the items of its batch are checked. But a part of an upload admitted before a drop must
  // not outlive the drop.
  if (isMarkKey(request.key) && !(rule.closed && request.key.startsWith(UPLOAD_KEYS))) return;
  mustBeOpen(bucket, rule.closed);
  // These replace values that the bucket has already.
  if (settles || endsHolds) return;
  const other = rule.type === null ? undefined : valueOps.flatMap(typesOf).find((type) => type !== rule.type);
  if (other !== undefined)
    throw new InputError(
      "bucket-type",
      `bucket ${bucket} takes only records of type ${rule.type}, and this write is for a ${other}`,
    );
  if (rule.quotaBytes !== null && usedBytes >= rule.quotaBytes)
    throw new InputError(
      "quota-exceeded",
      `bucket ${bucket} has ${usedBytes} bytes, and its quota is ${rule.quotaBytes}: delete records, or raise the quota`,
    );
}

/** Throws `bucket-undeclared` if the write adds values to a bucket that the cluster doesn't let clients write to. */
export function checkDeclared(request: ClientWrite, rules: BucketRules): void {
  const { bucket, key, ops, settles, endsHolds, isOfObjectStore } = request;
  if (!rules.isUndeclared(bucket) || settles || endsHolds || isOfObjectStore) return;
  if (isMarkKey(key) && !key.startsWith(UPLOAD_KEYS)) return;
  if (ops.some(bringsValues)) rules.mustBeDeclared(bucket);
}

/** Throws `being-deleted` if the write adds values to a tenant that a job is deleting. The job would leave them behind. */
export function checkNotBeingDeleted(request: ClientWrite, owners: Pick<ReplicaSet, "deletionOf">): void {
  const { key, ops, settles, endsHolds } = request;
  if (owners.deletionOf(request) === "closed" && !settles && !endsHolds && !isMarkKey(key) && ops.some(bringsValues))
    throw new InputError(
      "being-deleted",
      "a job is deleting all keys with this segment, and they take no new values until it ends",
    );
}

const bringsValues = (op: Op | BackOp): boolean => "back" in op || ("slot" in op && BRINGS_VALUES[op.slot.op]);

/** The types of record that an operation writes. A hold has none, so that it may lie in the bucket of its counter. */
function typesOf(op: Op | BackOp): string[] {
  if (op.path.length > 0) return ["map"];
  if ("back" in op) return op.back.filter(isValue).map((content) => withoutBounds(slotTypeOf(content)));
  if (!("slot" in op) || (op.slot.op === "assign" && isHoldType(op.slot.contentType))) return [];
  return [withoutBounds(slotTypeOfOp(op.slot))];
}

const isValue = ({ kind }: Content): boolean => kind !== "expiry";
const withoutBounds = (type: string): string => (type === "bounded" ? "counter" : type);
