import type { ErrorSubject } from "./types.ts";

export const IMPORT_ERRORS: ErrorSubject = {
  heading: "Import",
  groups: [
    {
      note: "See [Import](../build/import.md) and the [import format](import-format.md).",
      errors: [
        {
          type: "not-lines",
          status: [400],
          cause: "The body doesn't have one record on each line.",
          remedy: "Use `starling import`, which converts the format.",
        },
        {
          type: "not-text",
          status: [400],
          cause: "The file is not text.",
          remedy: "Convert the file to UTF-8 text.",
        },
        {
          type: "bad-record",
          status: [400],
          cause: "A line is not a valid record.",
          remedy: "Correct the line.",
        },
        {
          type: "unknown-type",
          status: [400],
          cause: "A line has an unknown `type`.",
          remedy: "Use one of the types in the detail.",
        },
        {
          type: "line-too-large",
          status: [413],
          cause:
            "A line exceeds `limits.line_bytes` or the limit of a cluster with homes, or would take [too much memory](limits.md#memory-of-requests).",
          remedy: "Split the record, or give the node [more memory](../operate/sizing.md).",
        },
        {
          type: "record-too-large",
          status: [400],
          cause: "The record of a line exceeds a limit, so none of it was written.",
          remedy: "Split the record, or raise the limit in the detail.",
        },
        {
          type: "disk-low",
          status: [503],
          cause: "The node is low on disk space, and accepts no imports.",
          remedy: "Free some space, or use another node.",
        },
        {
          type: "import-stopped",
          status: [503],
          cause: "The import stopped partway. The records before that point stay written.",
          remedy: "Send the import again with the same `Idempotency-Key`.",
        },
      ],
    },
  ],
};
