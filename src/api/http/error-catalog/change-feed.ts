import type { ErrorSubject } from "./types.ts";

export const CHANGE_FEED_ERRORS: ErrorSubject = {
  heading: "Change feed and offline edits",
  groups: [
    {
      note: "See [Change feed](../build/change-feed.md) and [Sync protocol](sync-protocol.md).",
      errors: [
        {
          type: "bad-feed",
          status: [400],
          cause: "The feed token is invalid, or belongs to another bucket, prefix or cluster.",
          remedy: "Start again without `since`.",
        },
        {
          type: "too-many-streams",
          status: [503],
          cause: "The node or the connection has reached its limit of streams.",
          remedy: "Close a stream, or use another node.",
        },
        {
          type: "bad-message",
          status: [400],
          cause: "A message on a WebSocket or a PostgreSQL connection violates the protocol.",
          remedy: "Check the client and its version.",
        },
        {
          type: "bad-device",
          status: [400],
          cause: "The device's id is invalid.",
          remedy: "Use 1 to 64 of the characters `A-Z a-z 0-9 _ -`.",
        },
        {
          type: "not-seen",
          status: [400],
          cause: "The key is outside what the feed token or the local store covers.",
          remedy: "Follow a prefix that includes the key, from the first record on.",
        },
        {
          type: "seen-not-offered",
          status: [400],
          cause: "The route takes no `Starling-Seen`.",
          remedy: "Leave the header out. In a batch, put the token into `seen`.",
        },
        {
          type: "seen-lost",
          status: [409],
          cause:
            "The record has changed, so the offline edit, or the write with a feed token, would not do what its author meant.",
          remedy: "Let the user repeat or dismiss the edit.",
        },
        {
          type: "seen-not-here",
          status: [409],
          cause: "The offline edit needs values that only an unreachable node has.",
          remedy: "Send the edit again when that node is back.",
        },
      ],
    },
  ],
};
