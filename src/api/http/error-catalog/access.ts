import type { ErrorSubject } from "./types.ts";

export const ACCESS_ERRORS: ErrorSubject = {
  heading: "Authentication and rights",
  groups: [
    {
      note: "See [Access](../operate/access.md) and [Users](../build/users.md).",
      errors: [
        {
          type: "unauthorized",
          status: [401],
          cause: "The token is missing, wrong or expired.",
          remedy: "Send a valid token as `Authorization: Bearer …`.",
        },
        {
          type: "forbidden",
          status: [403],
          cause: "Your token doesn't have the right for this request.",
          remedy: "Ask an administrator for a role with that right.",
        },
        {
          type: "foreign-host",
          status: [403],
          cause: "The node listens on loopback or needs no token, and `Host` is none of its names.",
          remedy: "Use the node's IP address, or add the name to `client.names`.",
        },
        {
          type: "foreign-origin",
          status: [403],
          cause: "The web page's origin is not allowed.",
          remedy: "Add the origin to `client.allowed_origins`.",
        },
        {
          type: "too-many-requests",
          status: [429],
          cause: "You have exceeded a rate limit.",
          remedy: "Wait for `Retry-After`, or ask an administrator to raise the limit.",
        },
        {
          type: "issuer-unreachable",
          status: [503],
          cause: "The node doesn't know the JWT's key, and can't reach its issuer.",
          remedy: "Retry, or use another node.",
        },
        {
          type: "too-many-members",
          status: [503],
          cause: "The sets that grant rights don't fit into the node's memory.",
          remedy: "Delete some sets, or give the node [more memory](../operate/sizing.md).",
        },
        {
          type: "bad-login",
          status: [400],
          cause: "The body of a login is malformed.",
          remedy: "Send the token in the member `token`.",
        },
        {
          type: "bad-token-request",
          status: [400],
          cause: "The request to create or renew a token is invalid.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "bad-token-id",
          status: [400],
          cause: "The token's id is malformed.",
          remedy: "Copy the id from the list of tokens.",
        },
        {
          type: "bad-expiry",
          status: [400],
          cause: "The token would expire in the past, or after more than 366 days.",
          remedy: "Choose another lifetime.",
        },
        {
          type: "no-such-token",
          status: [404],
          cause: "There is no such token.",
          remedy: "Check the id, or create a new token.",
        },
        {
          type: "token-exists",
          status: [409],
          cause: "A token with this id exists.",
          remedy: "Create the token again.",
        },
        {
          type: "bad-role",
          status: [400],
          cause: "The role's name, grants or test cases are invalid.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "bad-trial",
          status: [400],
          cause: "A trial of a role depends on sets that you didn't state.",
          remedy: "Name the caller's sets as a claim, as the detail shows.",
        },
        {
          type: "cases-failed",
          status: [409],
          cause: "Test cases of the role have failed, so the role is unchanged.",
          remedy: "Correct the grants, or the cases in the member `failed`.",
        },
        {
          type: "built-in-role",
          status: [409],
          cause: "You tried to change a built-in role.",
          remedy: "Create a role with another name.",
        },
        {
          type: "no-such-role",
          status: [404],
          cause: "There is no such role.",
          remedy: "Create the role first.",
        },
        {
          type: "role-in-use",
          status: [409],
          cause: "A token or an issuer still has the role.",
          remedy: "Revoke the token, or give the issuer another role.",
        },
        {
          type: "bad-issuer",
          status: [400],
          cause: "The issuer's name or settings are invalid.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "no-such-issuer",
          status: [404],
          cause: "There is no such issuer.",
          remedy: "Check the issuer's name.",
        },
        {
          type: "issuer-exists",
          status: [409],
          cause: "Another issuer has this URL.",
          remedy: "Add an audience to that issuer instead.",
        },
        {
          type: "last-issuer",
          status: [409],
          cause: "The other issuers were removed meanwhile, and without an issuer, clients would need no token.",
          remedy: "Set `security.clients` to `tokens` or `open` on every node first.",
        },
        {
          type: "issuers-share-records",
          status: [409],
          cause: "Users of two issuers with the same `sub`, or a user and a token, would share records.",
          remedy: "Add a segment `{iss}` to the role's rule, or give tokens their own role with other keys.",
        },
        {
          type: "bad-limits",
          status: [400],
          cause: "The rate limits, or the name of their caller, are invalid.",
          remedy: "Correct the member that the detail names.",
        },
        {
          type: "no-such-limits",
          status: [404],
          cause: "The caller has no limits to remove.",
          remedy: "Check the caller's name.",
        },
      ],
    },
  ],
};
