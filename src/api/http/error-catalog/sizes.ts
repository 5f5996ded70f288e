import type { ErrorSubject } from "./types.ts";

export const SIZES_ERRORS: ErrorSubject = {
  heading: "Sizes and quotas",
  groups: [
    {
      errors: [
        {
          type: "key-too-large",
          status: [400],
          cause: "The key exceeds `limits.key_bytes`.",
          remedy: "Use a shorter key.",
        },
        {
          type: "field-too-large",
          status: [400],
          cause: "A field's name exceeds `limits.key_bytes`.",
          remedy: "Use a shorter name.",
        },
        {
          type: "element-too-large",
          status: [400],
          cause: "An element of a set exceeds `limits.key_bytes`.",
          remedy: "Store the data in a record, and put its key into the set.",
        },
        {
          type: "value-too-large",
          status: [413],
          cause: "The value exceeds `limits.value_bytes`.",
          remedy: "Split the value, or attach it as a [file](../build/files.md).",
        },
        {
          type: "row-too-large",
          status: [413],
          cause: "The whole record would exceed `limits.row_bytes`.",
          remedy: "Spread the data over several records.",
        },
        {
          type: "write-too-large",
          status: [400],
          cause: "One write is too large to be replicated.",
          remedy: "Write the fields in several requests.",
        },
        {
          type: "increment-too-large",
          status: [400],
          cause: "An increment is outside the range from -2^63 to 2^63.",
          remedy: "Count in smaller steps.",
        },
        {
          type: "reason-too-long",
          status: [400],
          cause: "The reason has more than 256 characters.",
          remedy: "Shorten the reason.",
        },
        {
          type: "too-deep",
          status: [400, 406],
          cause: "JSON, YAML, maps or a document are nested too deeply.",
          remedy: "Flatten the data.",
        },
        {
          type: "too-many-ops",
          status: [413],
          cause: "The request has too many operations or elements (`limits.ops_per_request`).",
          remedy: "Split the request.",
        },
        {
          type: "too-many-items",
          status: [413],
          cause: "The batch has too many items (`limits.batch_items`), or an atomic batch changes too much.",
          remedy: "Split the batch.",
        },
        {
          type: "answer-too-large",
          status: [413],
          cause: "Earlier items have filled the response to a batch.",
          remedy: "Read this item in another request.",
        },
        {
          type: "too-large",
          status: [413],
          cause: "A schema, a certificate, a configuration change or a node's number of services exceeds its limit.",
          remedy: "Stay within the limit in the detail.",
        },
        {
          type: "quota-exceeded",
          status: [507],
          cause: "The bucket has reached its quota.",
          remedy: "Delete records, or raise the quota.",
        },
      ],
    },
  ],
};
