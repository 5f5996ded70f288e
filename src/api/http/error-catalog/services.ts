import type { ErrorSubject } from "./types.ts";

export const SERVICES_ERRORS: ErrorSubject = {
  heading: "Services, locks and the key server",
  groups: [
    {
      note: "See [Services](../protocols/services.md), [Locks](../protocols/locks.md) and [Key server](../protocols/key-server.md).",
      errors: [
        {
          type: "bad-service",
          status: [400],
          cause: "The registration is invalid, or has a check that is not allowed.",
          remedy: "Correct the field that the detail names.",
        },
        {
          type: "bad-check",
          status: [400],
          cause: "The update of a check is malformed.",
          remedy: "Send a valid `Status` and, optionally, `Output`.",
        },
        {
          type: "not-ttl",
          status: [400],
          cause: "You sent a heartbeat for a check that the node runs itself.",
          remedy: "Send heartbeats only for TTL checks.",
        },
        {
          type: "ambiguous",
          status: [409],
          cause: "Several nodes have a service or a check with this id.",
          remedy: "Send the request to the node where you registered the service.",
        },
        {
          type: "refused-by-owner",
          status: "varies",
          cause: "The node that owns the service instance refused the forwarded request.",
          remedy: "Follow the detail, which comes from that node.",
        },
        {
          type: "no-datacenter",
          status: [500],
          cause: "`dc` names no region. Consul uses the same status.",
          remedy: "Use one of the regions in the detail.",
        },
        {
          type: "not-offered",
          status: [400, 501],
          cause: "Starling doesn't have this feature of Consul or of the key server protocol.",
          remedy: "Leave the feature out.",
        },
        {
          type: "bad-lock",
          status: [400],
          cause: "The request for a lock is malformed, or its TTL is not between 1 s and 24 h.",
          remedy: "Correct the request.",
        },
        {
          type: "lock-held",
          status: [409],
          cause: "Another client holds the lock.",
          remedy: "Retry later. The member `expires` says when its lease ends.",
        },
        {
          type: "lease-lost",
          status: [409],
          cause: "Your lease has expired, or another client claims the lock.",
          remedy: "Stop the work that the lock protects.",
        },
        {
          type: "bad-certificate",
          status: [400],
          cause: "An OpenPGP certificate is malformed, or a node's TLS files can't be used.",
          remedy: "Export the certificate again, or correct the files.",
        },
        {
          type: "forgotten",
          status: [410],
          cause: "The OpenPGP certificate was removed for good.",
          remedy: "Upload a new key. This certificate can't be uploaded again.",
        },
      ],
    },
  ],
};
