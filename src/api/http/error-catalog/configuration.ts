import type { ErrorSubject } from "./types.ts";

export const CONFIGURATION_ERRORS: ErrorSubject = {
  heading: "Configuration and upgrades",
  groups: [
    {
      note: "Changes of the configuration need a majority of the voters. Reads and writes of records continue without that majority.",
      errors: [
        {
          type: "no-leader",
          status: [503],
          cause: "The Raft group has no leader, or no majority responded in time.",
          remedy: "Retry. If the error persists, bring a majority of the voters back.",
        },
        {
          type: "leader-unknown",
          status: [404],
          cause: "You asked for the leader, and this node knows none.",
          remedy: "Retry after the election.",
        },
        {
          type: "leader-leaves",
          status: [503],
          cause: "Leadership is being handed over.",
          remedy: "Retry.",
        },
        {
          type: "change-under-way",
          status: [503],
          cause: "Another change of the voters is running.",
          remedy: "Retry when that change has finished.",
        },
        {
          type: "too-much-uncommitted",
          status: [503],
          cause: "Too many changes are waiting for a majority.",
          remedy: "Retry when a majority of the voters is reachable.",
        },
        {
          type: "too-many-in-flight",
          status: [503],
          cause: "Too many changes are pending at this node.",
          remedy: "Retry later.",
        },
        {
          type: "too-many-reads",
          status: [503],
          cause: "Too many consistent reads of the configuration are waiting.",
          remedy: "Retry later.",
        },
        {
          type: "not-a-member",
          status: [503],
          cause: "The node is no longer a member of the cluster.",
          remedy: "Use another node.",
        },
        {
          type: "raft-not-running",
          status: [503],
          cause: "The node takes no part in the Raft group at present.",
          remedy: "Use another node, and check this node's health.",
        },
        {
          type: "snapshot-too-large",
          status: [503],
          cause: "The configuration is too large for a Raft snapshot.",
          remedy: "Delete configuration that you no longer need.",
        },
        {
          type: "bad-group-change",
          status: [400],
          cause: "The change of voters is not valid in the group's present state.",
          remedy: "Let the running change finish, and check the voters.",
        },
        {
          type: "bad-command",
          status: [400],
          cause: "A configuration change has an invalid value.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "version-mismatch",
          status: [412],
          cause: "The configuration has changed since the version in `If-Match`.",
          remedy: "Read the configuration again, and retry.",
        },
        {
          type: "too-old",
          status: [409],
          cause: "The change was delayed so long that it may be a duplicate.",
          remedy: "Check the current configuration, and retry if needed.",
        },
        {
          type: "table-full",
          status: [409],
          cause: "The cluster has its maximum number of something, such as tokens, roles or shards.",
          remedy: "Delete entries of the kind that the detail names.",
        },
        {
          type: "bad-autopilot",
          status: [400],
          cause: "The autopilot's settings are invalid.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "bad-text",
          status: [400],
          cause: "A configuration text is empty, or is not valid JSON or YAML.",
          remedy: "Correct the text at the line and column in the detail.",
        },
        {
          type: "bad-text-name",
          status: [400],
          cause: "The name of a configuration text is invalid.",
          remedy: "Use a name of the form in the detail.",
        },
        {
          type: "no-such-text",
          status: [404],
          cause: "There is no such configuration text or version.",
          remedy: "Check the name, or look at the text's history.",
        },
        {
          type: "level-not-final",
          status: [409],
          cause: "The feature needs a higher feature level.",
          remedy: "[Upgrade](../operate/upgrade.md) all nodes, and run `starling upgrade finalize`.",
        },
        {
          type: "protocol-mismatch",
          status: [409],
          cause: "A node's version doesn't support the feature level.",
          remedy: "Upgrade that node, or remove it if it is lost.",
        },
        {
          type: "bad-finalize",
          status: [400],
          cause: "The request to finalize an upgrade is malformed.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "bad-network-rules",
          status: [400],
          cause: "A simulated network partition or delay is invalid.",
          remedy: "Name two different regions, and keep the numbers in range.",
        },
        {
          type: "unknown-region",
          status: [400],
          cause: "A network rule names a region that doesn't exist.",
          remedy: "Use one of the regions in the detail.",
        },
      ],
    },
  ],
};
