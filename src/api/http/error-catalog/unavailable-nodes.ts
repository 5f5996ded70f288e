import type { ErrorSubject } from "./types.ts";

export const UNAVAILABLE_NODES_ERRORS: ErrorSubject = {
  heading: "Unavailable nodes",
  groups: [
    {
      note: "These errors concern one node, so another node can usually serve the request.",
      errors: [
        {
          type: "catching-up",
          status: [503],
          cause: "The node is still fetching data that the request needs.",
          remedy: "Use another node, or retry later.",
        },
        {
          type: "not-serving",
          status: [503],
          cause:
            "The node is starting, is waiting for keys or for the upgrade of other members, or no longer serves this data.",
          remedy: "Use another node, or retry later.",
        },
        {
          type: "overloaded",
          status: [503],
          cause: "A queue of the node is full, or other requests take its memory.",
          remedy: "Retry after `Retry-After`, and send fewer requests at once.",
        },
        {
          type: "busy",
          status: [503],
          cause: "The node is sending or installing snapshots.",
          remedy: "Use another node, or retry later.",
        },
        {
          type: "store-busy",
          status: [503],
          cause: "Too many reads are waiting for the disk.",
          remedy: "Retry after `Retry-After`.",
        },
        {
          type: "stopping",
          status: [503],
          cause: "The node is shutting down.",
          remedy: "Use another node.",
        },
        {
          type: "store-closed",
          status: [503],
          cause: "The node has closed its storage, because it is shutting down.",
          remedy: "Use another node.",
        },
        {
          type: "disk-full",
          status: [503],
          cause: "The node's disk is full.",
          remedy: "Use another node, and free some space.",
        },
        {
          type: "damaged",
          status: [503],
          cause: "The record is damaged on this node's disk, and is not repaired yet.",
          remedy: "Use another node. See [Recovery](../operate/recovery.md).",
        },
        {
          type: "storage-failed",
          status: [503],
          cause: "The node's storage has failed. A write may be stored.",
          remedy: "Retry at another node with the same `Idempotency-Key`.",
        },
        {
          type: "no-upstream",
          status: [503],
          cause: "A [follower](../operate/followers.md) can't reach any member. Nothing was changed.",
          remedy: "Retry, or use a member.",
        },
        {
          type: "node-silent",
          status: [503],
          cause: "The member that you asked about doesn't respond to this node.",
          remedy: "Check that member.",
        },
        {
          type: "internal",
          status: [500],
          cause: "The node hit a bug. A write may be stored.",
          remedy: "Retry with the same `Idempotency-Key`. Look for `http.failed` in the node's log.",
        },
      ],
    },
  ],
};
