import type { ErrorSubject } from "./types.ts";

export const STARTUP_ERRORS: ErrorSubject = {
  heading: "Starting a node",
  groups: [
    {
      note: "A node or a command that works on a data directory prints these errors and exits.",
      errors: [
        {
          type: "bad-config",
          status: [400],
          cause: "One or more settings are wrong. A request gets this error from `POST /v1/reload`.",
          remedy: "Correct each setting that the message lists. See [Settings](settings.md).",
        },
        {
          type: "bad-setting",
          status: [],
          cause: "A setting, or a `SET` in a PostgreSQL session, has an invalid value.",
          remedy: "Use a value of the form in the message.",
        },
        {
          type: "bad-secret",
          status: [],
          cause: "The cluster's secret is too short or too long.",
          remedy: "Create a secret with `openssl rand -hex 32`.",
        },
        {
          type: "settings-differ",
          status: [],
          cause: "The node's settings contradict the cluster's configuration.",
          remedy: "Correct the settings that the message names.",
        },
        {
          type: "cannot-bind",
          status: [],
          cause: "The node can't listen on an address.",
          remedy: "Free the port, or choose another address.",
        },
        {
          type: "bad-data-dir",
          status: [],
          cause: "The data directory can't be used.",
          remedy: "Check its path and permissions.",
        },
        {
          type: "data-dir-in-use",
          status: [],
          cause: "Another process uses the data directory.",
          remedy: "Stop that process, or choose another directory.",
        },
        {
          type: "not-a-starling-store",
          status: [],
          cause: "The database file belongs to another program, or its first page is damaged.",
          remedy: "For a new node, choose another directory.",
        },
        {
          type: "data-too-new",
          status: [],
          cause: "A later version of Starling wrote the data.",
          remedy: "Run that version, or a later version.",
        },
        {
          type: "raft-exists",
          status: [],
          cause: "The data directory already belongs to a cluster.",
          remedy: "To bootstrap or join another cluster, use an empty directory.",
        },
        {
          type: "raft-identity",
          status: [],
          cause: "The data directory belongs to another node or cluster.",
          remedy: "Give the node its own directory.",
        },
        {
          type: "wrong-shard",
          status: [],
          cause: "A shard's folder has the data of another shard.",
          remedy: "Move the folder away. The node then copies the shard again.",
        },
      ],
    },
  ],
};
