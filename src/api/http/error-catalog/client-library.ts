import type { ErrorSubject } from "./types.ts";

export const CLIENT_LIBRARY_ERRORS: ErrorSubject = {
  heading: "Client library",
  groups: [
    {
      note: "The [client library](client.md) raises these errors itself. It also raises `bad-value`, `bad-key` and some other types above before it sends a request.",
      errors: [
        {
          type: "no-nodes",
          status: [],
          cause: "`nodes` is empty.",
          remedy: "Pass the address of at least one node.",
        },
        {
          type: "bad-url",
          status: [404],
          cause: "A node's address has a path.",
          remedy: "Pass the address without a path.",
        },
        {
          type: "no-answer",
          status: [],
          cause: "No node responded. Nothing was written.",
          remedy: "Check the addresses and the network, and retry.",
        },
        {
          type: "http",
          status: "varies",
          cause: "A node's error response had no readable problem document.",
          remedy: "Decide by `status`.",
        },
        {
          type: "unreachable",
          status: [],
          cause: "`preload` didn't get all records in time.",
          remedy: "Render the page without `initial`, or retry.",
        },
        {
          type: "no-token",
          status: [401],
          cause: "Your token function threw an error.",
          remedy: "Look at the error's message, and sign the user in again.",
        },
        {
          type: "other-person",
          status: [401],
          cause: "Another user has signed in since the write began, so the write was not sent.",
          remedy: "Repeat the write when its user is signed in.",
        },
        {
          type: "out-of-order",
          status: [],
          cause: "The write is applied, but `again()` of an earlier write may have undone it.",
          remedy: "Read the record.",
        },
        {
          type: "bad-option",
          status: [],
          cause: "An option is unknown, misspelled or not allowed in this call.",
          remedy: "Correct the option that the message names.",
        },
        {
          type: "bad-edit",
          status: [],
          cause: "The function of an edit or update does something that would have no effect.",
          remedy: "Follow the message. In an edit, only call operations.",
        },
        {
          type: "async-edit",
          status: [],
          cause: "The function of an edit is async.",
          remedy: "Await what you need before the edit.",
        },
        {
          type: "bad-range",
          status: [],
          cause: "`from` and `to` of a download lie outside the file.",
          remedy: "Stay within the file's `size`.",
        },
        {
          type: "file-unreadable",
          status: [],
          cause: "The file can't be read, or has changed since the user chose it.",
          remedy: "Let the user choose the file again.",
        },
      ],
    },
    {
      note: "The [offline client](../build/offline.md) has these further errors:",
      errors: [
        {
          type: "not-loaded",
          status: [],
          cause: "The edit removes from a record that the device has not loaded.",
          remedy: "Wait until `isLoaded` is true.",
        },
        {
          type: "unsent",
          status: [],
          cause: "You tried to remove a local store that has unsent or refused edits.",
          remedy: "Let the edits sync, or dismiss them first.",
        },
        {
          type: "closed",
          status: [],
          cause: "The local store is closed.",
          remedy: "Open the store again.",
        },
        {
          type: "restored",
          status: [],
          cause: "The cluster was restored from a backup that is missing this edit.",
          remedy: "Let the user repeat or dismiss the edit.",
        },
        {
          type: "dismissed",
          status: [],
          cause: "You called `again()` on an edit that was dismissed.",
          remedy: "Make a new edit.",
        },
        {
          type: "upgrade-failed",
          status: [],
          cause: "Your `upgrade` function couldn't rewrite a pending edit.",
          remedy: "Release a version that can rewrite the edit, and call `again()`.",
        },
        {
          type: "proxy",
          status: [],
          cause: "A proxy responded instead of a node.",
          remedy: "Check the proxy. If `status` is 413, raise its size limit.",
        },
        {
          type: "bad-storage",
          status: [],
          cause: "The SQLite file is unreadable, read-only, too new or used for other tables.",
          remedy: "Give the client its own writable file.",
        },
        {
          type: "in-use",
          status: [],
          cause: "Another process or call has the SQLite file open.",
          remedy: "Open the file only once.",
        },
        {
          type: "unsupported",
          status: [],
          cause: "The JavaScript runtime is missing a feature.",
          remedy: "Add a polyfill for each feature in the message.",
        },
      ],
    },
  ],
};
