import type { ErrorSubject } from "./types.ts";

export const RECORDS_ERRORS: ErrorSubject = {
  heading: "Records",
  groups: [
    {
      note: "See [Writes](../build/writes.md) and [Types](../concepts/types.md).",
      errors: [
        {
          type: "unknown",
          status: [404],
          cause: "This node has no such record or conflict.",
          remedy: "Check the key. To see a recent write of yours, send your session token.",
        },
        {
          type: "deleted",
          status: [404],
          cause: "The record was deleted.",
          remedy: "Treat the record as absent. The problem says who deleted it, and when.",
        },
        {
          type: "bad-bucket",
          status: [400],
          cause: "The bucket's name is missing or invalid.",
          remedy: "Use 1 to 64 of the characters `a-z 0-9 . _ -`.",
        },
        {
          type: "reserved-bucket",
          status: [403],
          cause: "The bucket's name begins with `$`.",
          remedy: "Choose another name.",
        },
        {
          type: "bad-key",
          status: [400],
          cause: "A record's key is empty, badly encoded or given twice, or an encryption key has the wrong form.",
          remedy: "Correct the key as the detail says.",
        },
        {
          type: "bad-value",
          status: [400],
          cause: "The value can't be stored as it is, for example `undefined` or a `Date` in the client.",
          remedy: "Send JSON, text or bytes.",
        },
        {
          type: "bad-field",
          status: [400],
          cause: "A field's name is not valid Unicode.",
          remedy: "Correct the name.",
        },
        {
          type: "bad-element",
          status: [400],
          cause: "A set can't hold this element.",
          remedy: 'Use text, a finite number, a boolean or `{"$b64": "…"}`.',
        },
        {
          type: "bad-integer",
          status: [400],
          cause: "A counter's value or step is not an integer, or is out of range.",
          remedy: "Send an integer. Beyond 2^53, send it as text.",
        },
        {
          type: "lossy-number",
          status: [400],
          cause: "A JSON number would lose digits.",
          remedy: "Send the number as text, or PUT the whole value.",
        },
        {
          type: "integer-too-large",
          status: [406],
          cause: "A counter that you read is beyond 2^53.",
          remedy: "Add `?int=string` to get the counter as text.",
        },
        {
          type: "bad-op",
          status: [400],
          cause: "An operation is malformed, or `ops` is empty.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "bad-ops",
          status: [400],
          cause: "An edit of a document is combined with other operations.",
          remedy: "Send the edit in its own request.",
        },
        {
          type: "unknown-op",
          status: [400],
          cause: "There is no operation with this name.",
          remedy: "Check the spelling of `op`.",
        },
        {
          type: "bad-patch",
          status: [400],
          cause: "A merge patch for a map is not a JSON object.",
          remedy: "Send an object whose members are the fields.",
        },
        {
          type: "wrong-type",
          status: [409],
          cause: "The record or field has another type than the operation needs.",
          remedy: "Use the operations of that type, or delete the value first.",
        },
        {
          type: "bucket-type",
          status: [409],
          cause: "The bucket takes only records of another type.",
          remedy: "Write that type, or use another bucket.",
        },
        {
          type: "bad-ttl",
          status: [400],
          cause: "A TTL has no unit, is missing on a hold, or is combined with `expires`.",
          remedy: "Send a [TTL](../build/ttl.md) such as `90s`, or `none`.",
        },
        {
          type: "bad-expires",
          status: [400],
          cause: "`expires` is not a time.",
          remedy: "Send a time such as `2026-11-30T09:00:00.000Z`.",
        },
        {
          type: "bad-reason",
          status: [400],
          cause: "`Starling-Reason` is not UTF-8.",
          remedy: "Encode the reason as UTF-8.",
        },
        {
          type: "bad-context",
          status: [400],
          cause:
            "`Starling-Context` was not made for this key by this cluster, didn't survive a move or a fold of a counter, or had no room for a counter that has changed.",
          remedy: "Read the record again, and send the context of that read.",
        },
        {
          type: "bad-cursor",
          status: [400],
          cause: "The cursor of a listing is invalid.",
          remedy: "Start the listing again without a cursor.",
        },
        {
          type: "bad-item",
          status: [400],
          cause: "An item of a batch is malformed or not allowed in this kind of batch.",
          remedy: "Correct the item that the detail names.",
        },
        {
          type: "contended",
          status: [503],
          cause:
            "The record changes faster than the node can patch it, or end its hold. Or a `SET NX` could not reserve its key at a majority in time, or the keys that a script computes keep changing.",
          remedy: "Retry, or use operations instead of a patch.",
        },
        {
          type: "bucket-dropped",
          status: [409],
          cause: "The bucket was encrypted, and has been dropped.",
          remedy: "Run `starling bucket encrypt` to use its name again.",
        },
        {
          type: "bucket-dropping",
          status: [409],
          cause: "The bucket is being dropped.",
          remedy: "Wait until the drop has ended, or cancel the drop.",
        },
      ],
    },
  ],
};
