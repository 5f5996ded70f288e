import type { ErrorSubject } from "./types.ts";

export const BUCKETS_ERRORS: ErrorSubject = {
  heading: "Buckets, homes and shards",
  groups: [
    {
      note: "See [Buckets](../concepts/buckets.md), [Homes](../concepts/homes.md) and [Shards](../operate/shards.md).",
      errors: [
        {
          type: "no-such-bucket",
          status: [404],
          cause: "The bucket doesn't exist, or has no policy of its own.",
          remedy: "Check the name, or run `starling bucket create`.",
        },
        {
          type: "bad-settings",
          status: [400],
          cause: "The bucket's settings are invalid.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "bucket-undeclared",
          status: [409],
          cause: "The cluster takes writes only to declared buckets, and nobody has declared or created this bucket.",
          remedy: "Check the name. Declare the bucket and run `starling apply`, or run `starling bucket create`.",
        },
        {
          type: "undeclared-buckets",
          status: [409],
          cause: "Buckets that have records would refuse writes, because nobody has declared or created them.",
          remedy: "Create or drop these buckets, or repeat the request with `create`.",
        },
        {
          type: "gateway-bucket",
          status: [409],
          cause: "The bucket belongs to a gateway, so it can't have a schema.",
          remedy: "Use another bucket.",
        },
        {
          type: "no-such-drop",
          status: [404],
          cause: "The bucket is not being dropped.",
          remedy: "Check the bucket's name.",
        },
        {
          type: "members-away",
          status: [409],
          cause: "A drop needs every member, and some are unreachable.",
          remedy: "Bring those members back, or remove them.",
        },
        {
          type: "being-deleted",
          status: [409],
          cause: "A job is deleting all keys that have a segment of this key, such as a tenant's name.",
          remedy: "Stop writing for that tenant. To keep it, cancel the job.",
        },
        {
          type: "too-many-operations",
          status: [503],
          cause: "A shard has too many unfinished deletion jobs.",
          remedy: "Retry later. If the jobs wait for a node, bring that node back or remove it.",
        },
        {
          type: "not-cancellable",
          status: [409],
          cause: "The operation is not a running drain or deletion.",
          remedy: "Check the operation's state.",
        },
        {
          type: "lives-elsewhere",
          status: [421],
          cause: "Only nodes in the regions of the bucket's home serve this bucket.",
          remedy: "Send the request to a node in one of those regions.",
        },
        {
          type: "no-holder",
          status: [503],
          cause:
            "No holder of the shard responds, or all holders have lost its data. A write may have reached a holder.",
          remedy:
            "Retry. Give a write the same `Idempotency-Key`. If the detail reports a loss, see [Recovery](../operate/recovery.md).",
        },
        {
          type: "moved",
          status: [503],
          cause: "The bucket's home or holders have just changed.",
          remedy: "Retry after `Retry-After`.",
        },
        {
          type: "bucket-closed",
          status: [503],
          cause: "The bucket is briefly closed, because it is moving.",
          remedy: "Retry after `Retry-After`.",
        },
        {
          type: "apart",
          status: [400],
          cause: "The keys of an atomic write are in different shards, or no node has all tables of a query.",
          remedy: "Split the request, or keep the data together.",
        },
        {
          type: "bad-home",
          status: [400],
          cause: "The home's settings are invalid, or can't change together.",
          remedy: "Follow the detail.",
        },
        {
          type: "no-such-home",
          status: [404],
          cause: "There is no such home or shard.",
          remedy: "List the homes with `starling home ls`.",
        },
        {
          type: "too-few-nodes",
          status: [409],
          cause: "A region has fewer nodes than the home needs replicas.",
          remedy: "Ask for fewer copies, or add nodes.",
        },
        {
          type: "prefix-taken",
          status: [409],
          cause: "Another home has this bucket prefix.",
          remedy: "Choose another prefix.",
        },
        {
          type: "bucket-has-records",
          status: [409],
          cause: "The change would strand a bucket's records in their old home.",
          remedy: "Move or drop the bucket first.",
        },
        {
          type: "home-fixed",
          status: [409],
          cause: "`together` and `segment` can't change, and `shards` changes only by resharding.",
          remedy: "Reshard the home, or move its buckets to a new home.",
        },
        {
          type: "home-in-use",
          status: [409],
          cause: "Buckets still live in the home, or are moving to or from it.",
          remedy: "Move the buckets away, or wait for the move.",
        },
        {
          type: "home-reshards",
          status: [409],
          cause: "A resharding is running.",
          remedy: "Wait, or give the home its old number of shards.",
        },
        {
          type: "outside-home",
          status: [409],
          cause: "The node is not in a region of the home, or a replica would change its region.",
          remedy: "Choose a node in the right region.",
        },
        {
          type: "member-away",
          status: [503],
          cause: "A change of a home or of the writable buckets needs every member, and some are unreachable.",
          remedy: "Retry when all members respond, or remove the dead members.",
        },
        {
          type: "no-room",
          status: [409, 503],
          cause: "The holders have no room for a resharding (409), or the node's disk is full (503).",
          remedy: "Free disk space, or add nodes.",
        },
        {
          type: "bad-move",
          status: [400],
          cause: "The request to move a bucket is malformed.",
          remedy: "Name the target home in `to`.",
        },
        {
          type: "same-home",
          status: [409],
          cause: "The bucket already lives in that home.",
          remedy: "You don't need to move the bucket.",
        },
        {
          type: "bucket-moves",
          status: [409],
          cause: "The bucket is moving.",
          remedy: "Wait for the move, or cancel it.",
        },
        {
          type: "no-such-move",
          status: [404],
          cause: "The bucket is not moving.",
          remedy: "Check the bucket's name.",
        },
        {
          type: "move-waits",
          status: [503],
          cause: "A step of a move must wait for a node.",
          remedy: "Fix the cause in the detail, and retry.",
        },
        {
          type: "bad-rebalance",
          status: [400],
          cause: "The request to rebalance or to move a shard is malformed.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "bad-routing",
          status: [400],
          cause: "The routing setting is invalid.",
          remedy: "Correct the member `reads`.",
        },
      ],
    },
  ],
};
