import type { ErrorSubject } from "./types.ts";

export const FILES_ERRORS: ErrorSubject = {
  heading: "Files",
  groups: [
    {
      note: "See [Files](../build/files.md).",
      errors: [
        {
          type: "unknown-file",
          status: [404],
          cause: "The record has no such file at this node.",
          remedy: "Read the record again.",
        },
        {
          type: "range-not-satisfiable",
          status: [416],
          cause: "The range lies outside the file.",
          remedy: "Use the size in `Content-Range`.",
        },
        {
          type: "bad-upload",
          status: [400],
          cause: "The name of the upload is invalid.",
          remedy: "Use 16 to 64 of the characters `A-Z a-z 0-9 -`.",
        },
        {
          type: "bad-part",
          status: [400],
          cause: "A part of an upload is empty, or a fragment is too small or doesn't fit into its part.",
          remedy: "Send no parts for an empty file, and 16 KiB or more in each fragment but the last.",
        },
        {
          type: "bad-file-name",
          status: [400],
          cause: "The file's name is too long or not valid Unicode.",
          remedy: "Correct the name.",
        },
        {
          type: "bad-hash",
          status: [400],
          cause: "`hash` is not 32 lowercase hexadecimal digits.",
          remedy: "Compute the hash with the command in the detail.",
        },
        {
          type: "file-too-large",
          status: [413],
          cause: "The file exceeds the maximum size.",
          remedy: "Split the file, or use the object store.",
        },
        {
          type: "too-many-uploads",
          status: [409],
          cause: "You have too many unfinished uploads in this bucket.",
          remedy: "Attach or delete some uploads, or wait a day until they expire.",
        },
        {
          type: "upload-incomplete",
          status: [409],
          cause: "The node is missing parts of the upload.",
          remedy: "Send the missing parts as the same caller for the same key, and attach again.",
        },
        {
          type: "wrong-hash",
          status: [409],
          cause: "The uploaded parts don't match `hash`.",
          remedy: "List the parts, send those that differ again, and attach again.",
        },
        {
          type: "wrong-offset",
          status: [409],
          cause: "A fragment doesn't begin where the node's bytes of its part end.",
          remedy: "List the parts, and continue after `partial`.",
        },
        {
          type: "wrong-size",
          status: [400],
          cause: "`size` doesn't match the file.",
          remedy: "Send the file's real size.",
        },
        {
          type: "file-exists",
          status: [409],
          cause: "The record has another file under this upload name.",
          remedy: "Give each upload a new name.",
        },
        {
          type: "file-gone",
          status: [409],
          cause: "The record no longer has this file, or no reachable node has its bytes.",
          remedy: "Read the record again, or upload the file again.",
        },
        {
          type: "file-in-value",
          status: [400],
          cause: "A JSON value contains a file.",
          remedy: "Keep the file in a field of a map.",
        },
        {
          type: "no-chunks",
          status: [400],
          cause: "This node has no storage for files.",
          remedy: "Use another node.",
        },
        {
          type: "chunk-missing",
          status: [503],
          cause: "No reachable node has a piece of the file or object.",
          remedy: "Retry when all nodes are back.",
        },
        {
          type: "chunks-failed",
          status: [503],
          cause: "The node can't use the files on its disk.",
          remedy: "Use another node, and check this node's disk.",
        },
        {
          type: "bad-manifest",
          status: [503],
          cause: "An object's record doesn't match its stored pieces.",
          remedy: "Upload the object again.",
        },
      ],
    },
  ],
};
