import type { ErrorSubject } from "./types.ts";

export const CONSISTENCY_ERRORS: ErrorSubject = {
  heading: "Consistency levels and sessions",
  groups: [
    {
      note: "See [Consistency](../concepts/consistency.md).",
      errors: [
        {
          type: "level-not-met",
          status: [503, 504],
          cause:
            'Too few nodes responded in time for the consistency level. **A 504 with `"written": true` means that the write is stored**, and continues to replicate. Any other 504 comes from a read level, and nothing was written. A 503 also means that nothing was written. It comes from `PUT /v1/default-key` if a member doesn\'t respond, from a read level at the S3, Consul or key server port, or from a `SET NX` without a majority.',
          remedy: "Retry. Give a write the same `Idempotency-Key`.",
        },
        {
          type: "session-not-met",
          status: [504],
          cause: "The node is still missing data that your session has seen.",
          remedy: "Retry, raise `timeoutMs`, or use another node.",
        },
        {
          type: "staleness-not-met",
          status: [504],
          cause: "The node can't prove that its data is as recent as `maxStaleness` requires.",
          remedy: "Retry, use another node, or allow older data.",
        },
        {
          type: "bad-level",
          status: [400, 409],
          cause: "The consistency level is unknown (400), or the feature level is too low (409).",
          remedy: "Use a level that the detail allows.",
        },
        {
          type: "level-impossible",
          status: [400],
          cause: "The level asks for nodes or regions that don't hold this data.",
          remedy: "Choose a level that the replicas can meet.",
        },
        {
          type: "level-not-offered",
          status: [400],
          cause: "You asked for a linearizable level, which Starling doesn't have.",
          remedy: "Use `quorum`, the nearest level.",
        },
        {
          type: "no-session",
          status: [400],
          cause: "The request has `r=session`, but no session token.",
          remedy: "Send the `Starling-Session` of an earlier response.",
        },
        {
          type: "bad-receipt",
          status: [400],
          cause: "The receipt was not issued by this cluster.",
          remedy: "Copy `receipt` unchanged from the `level-not-met` error.",
        },
        {
          type: "bad-session",
          status: [400],
          cause: "`Starling-Session` is invalid or has too many tokens.",
          remedy: "Send the tokens exactly as you got them, or start a new session.",
        },
      ],
    },
  ],
};
