import type { ErrorSubject } from "./types.ts";

export const CONDITIONS_ERRORS: ErrorSubject = {
  heading: "Conditions and retries",
  groups: [
    {
      errors: [
        {
          type: "precondition-failed",
          status: [412],
          cause: "The record doesn't meet `If-Match`, `If-None-Match` or `onlyIf`.",
          remedy: "Read the record again, and decide whether to retry.",
        },
        {
          type: "key-taken",
          status: [409],
          cause: "The key is [unique](../build/unique-keys.md), and another request has created its record.",
          remedy: "Choose another key. To try this key again after a delete, use a new `Idempotency-Key`.",
        },
        {
          type: "unique-key",
          status: [409],
          cause: "The key is unique. It has no record to update, or this kind of write can't keep it unique.",
          remedy: "Create the record in a request of its own, with `If-None-Match: *`.",
        },
        {
          type: "record-replaced",
          status: [409],
          cause: "The key is unique, and the write's context is not of its current record.",
          remedy: "Read the record again, and check whether it is still the one that you mean.",
        },
        {
          type: "bad-etag",
          status: [400],
          cause: "A condition header is malformed, or not allowed on this request.",
          remedy: "Send `*`, or the `ETag` exactly as you got it, with its quotes.",
        },
        {
          type: "precondition-not-offered",
          status: [400],
          cause: "The route takes no `If-Match` or `If-None-Match`.",
          remedy: "Leave the header out. The detail names an alternative.",
        },
        {
          type: "bad-idempotency-key",
          status: [400],
          cause: "`Idempotency-Key` is empty or too long.",
          remedy: "Send a key such as a UUID.",
        },
        {
          type: "idempotency-not-offered",
          status: [400],
          cause: "The route takes no `Idempotency-Key`.",
          remedy: "Leave the header out.",
        },
        {
          type: "in-progress",
          status: [409],
          cause: "The first request with this `Idempotency-Key` is still running.",
          remedy: "Retry with the same key after `Retry-After`.",
        },
        {
          type: "other-body",
          status: [422],
          cause: "This `Idempotency-Key` was used for a different request.",
          remedy: "Use a new key for each request, and the same key for its retries.",
        },
        {
          type: "outcome-unknown",
          status: [409, 504],
          cause: "The change may or may not be applied. With 409: an earlier library has sent edits without names.",
          remedy:
            "Retry a write with the same `Idempotency-Key`. Read the configuration with `?consistent`. With 409, update the client library.",
        },
      ],
    },
  ],
};
