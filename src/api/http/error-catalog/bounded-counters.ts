import type { ErrorSubject } from "./types.ts";

export const BOUNDED_COUNTERS_ERRORS: ErrorSubject = {
  heading: "Bounded counters and holds",
  groups: [
    {
      note: "See [Bounded counters](../concepts/bounded-counters.md).",
      errors: [
        {
          type: "out-of-bounds",
          status: [409],
          cause:
            "The change would cross a bound, or needs an amount that other nodes hold, or the counter is not [opened](../concepts/bounded-counters.md) yet.",
          remedy:
            "Take less, or use a node from the member `held`. For a new counter, retry when a majority is reachable.",
        },
        {
          type: "no-bounds",
          status: [409],
          cause: "This node knows no bounds of the counter, or a hold's counter is gone.",
          remedy: "Create or await the bounds. End such a hold with `keep`.",
        },
        {
          type: "bad-bounds",
          status: [400],
          cause:
            "The counter has no bound, or its value is outside its bounds, or the request that creates it also sells from it.",
          remedy: "Give `min`, `max` or both, and a value within them. Sell in a second request.",
        },
        {
          type: "bad-hold",
          status: [400],
          cause: "The request for a hold is malformed.",
          remedy: "Send one `take`, `keep` or `giveBack`.",
        },
        {
          type: "key-in-use",
          status: [409],
          cause: "The key of a new hold or service instance already has a record.",
          remedy: "Choose another key or id.",
        },
        {
          type: "hold-ended",
          status: [409],
          cause: "The hold has expired, was given back, or has not reached this node.",
          remedy: "Take a new hold, or use the node that took the hold.",
        },
        {
          type: "hold-kept",
          status: [409],
          cause: "You tried to give back a hold that was kept.",
          remedy: "Use the counter's own `giveBack`.",
        },
        {
          type: "holds-places",
          status: [409],
          cause: "You tried to overwrite a hold, or to change its TTL.",
          remedy: "Give the hold back through `/v1/holds`, or use another key.",
        },
      ],
    },
  ],
};
