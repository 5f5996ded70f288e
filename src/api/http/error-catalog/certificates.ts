import type { ErrorSubject } from "./types.ts";

export const CERTIFICATES_ERRORS: ErrorSubject = {
  heading: "Certificates and encryption",
  groups: [
    {
      note: "See [Security](../operate/security.md) and [Encryption](../operate/encryption.md).",
      errors: [
        {
          type: "bad-security",
          status: [400],
          cause: "The request to enable or finalize security is malformed.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "bad-rotation",
          status: [400],
          cause: "The request names nothing that can be rotated.",
          remedy: "Correct the member `what`.",
        },
        {
          type: "secure-already",
          status: [409],
          cause: "The cluster already has certificates.",
          remedy: "You don't need to enable them again.",
        },
        {
          type: "rotation-unfinished",
          status: [409],
          cause: "Some members have not finished the previous rotation.",
          remedy: "Check `starling security status`, and follow the detail.",
        },
        {
          type: "no-authority",
          status: [503],
          cause: "No reachable node has the key of the certificate authority.",
          remedy: "Start a voter, and retry.",
        },
        {
          type: "no-authority-of-its-own",
          status: [409],
          cause: "The cluster's certificates come from an external authority.",
          remedy: "Change the certificates there.",
        },
        {
          type: "bad-gossip-keys",
          status: [400],
          cause: "The request to change gossip keys is malformed.",
          remedy: "Send `operation` and `key`.",
        },
        {
          type: "gossip-not-encrypted",
          status: [409],
          cause: "Gossip has no keys to change.",
          remedy: "Give all nodes the same `gossip.keys`, and restart them.",
        },
        {
          type: "keys-agreed",
          status: [409],
          cause: "The cluster manages the gossip key itself.",
          remedy: "Run `starling security rotate gossip-key`.",
        },
        {
          type: "gossip-busy",
          status: [503],
          cause: "Other changes of gossip keys are running.",
          remedy: "Retry shortly.",
        },
        {
          type: "no-bucket-key",
          status: [400],
          cause: "A node is unreachable, or is missing the key for an encrypted bucket.",
          remedy: "Put the same key into `security.key_file` on all nodes.",
        },
        {
          type: "key-not-everywhere",
          status: [503],
          cause: "The key is agreed, but some nodes may not use it yet.",
          remedy: "Repeat the request.",
        },
        {
          type: "wrong-key",
          status: [409],
          cause: "The bucket is not encrypted, or has another key than the request expects.",
          remedy: "Check the bucket's encryption, and retry.",
        },
        {
          type: "derived-key",
          status: [409],
          cause: "The bucket's key derives from the default key, and can't be replaced or destroyed.",
          remedy: "Rewrap the default key, or drop the bucket.",
        },
        {
          type: "no-such-key",
          status: [404],
          cause: "The cluster's configuration has no such key.",
          remedy: "Check the key's name.",
        },
        {
          type: "key-destroyed",
          status: [410],
          cause: "The bucket's key was destroyed or has expired, so its data is gone for good.",
          remedy: "Don't retry. Use a bucket with another name.",
        },
        {
          type: "key-not-destroyed",
          status: [409],
          cause: "A bucket can't be dropped while a node may still have its destroyed key.",
          remedy: "Do what `starling bucket ls BUCKET` lists, and bring back or remove unreachable followers.",
        },
        {
          type: "has-table",
          status: [409],
          cause: "The bucket can't be encrypted, because a table has its values in plain text.",
          remedy: "Drop the table first.",
        },
        {
          type: "bucket-encrypted",
          status: [409],
          cause: "The bucket is encrypted, so it can't have a table.",
          remedy: "Query a bucket that is not encrypted.",
        },
      ],
    },
  ],
};
