import type { ErrorSubject } from "./types.ts";

export const DOCUMENTS_ERRORS: ErrorSubject = {
  heading: "Collaborative documents",
  groups: [
    {
      note: "See [Documents](../build/documents.md).",
      errors: [
        {
          type: "bad-update",
          status: [400],
          cause: "The update is not valid for Yjs or Automerge.",
          remedy: "Send the bytes exactly as the library produced them.",
        },
        {
          type: "bad-summary",
          status: [400],
          cause: "The Yjs state vector or the Automerge heads are malformed.",
          remedy: "Send the bytes exactly as the library produced them.",
        },
        {
          type: "wrong-engine",
          status: [409],
          cause: "The document uses the other library.",
          remedy: "Use the library that the detail names, or another key.",
        },
        {
          type: "no-base",
          status: [409],
          cause: "The edit builds on a version that this node doesn't have.",
          remedy: "Send the missing edits too, or read the document again.",
        },
        {
          type: "no-such-field",
          status: [400],
          cause: "The document has no such field, or you must name one.",
          remedy: "Name one of the fields in the detail.",
        },
        {
          type: "not-acceptable",
          status: [406],
          cause: "The document is not available in the format that `Accept` asks for.",
          remedy: "Accept one of the formats in the detail.",
        },
        {
          type: "document-too-large",
          status: [413],
          cause: "The document would exceed `limits.document_bytes`.",
          remedy: "Split the document, or raise the limit.",
        },
        {
          type: "document-closed",
          status: [503],
          cause: "The node had to close the document.",
          remedy: "Open the document again.",
        },
        {
          type: "too-many",
          status: [400],
          cause: "One connection has too many open documents or tokens.",
          remedy: "Open another connection.",
        },
        {
          type: "too-long-ago",
          status: [400],
          cause: "The edits that you want to undo are older than the history.",
          remedy: "Choose a time within `replication.history` or the bucket's history.",
        },
      ],
    },
  ],
};
