import type { ErrorSubject } from "./types.ts";

export const REQUESTS_ERRORS: ErrorSubject = {
  heading: "Malformed requests",
  groups: [
    {
      errors: [
        {
          type: "bad-request",
          status: [400],
          cause: "The request is not well-formed HTTP/1.1, or its URL is not ASCII.",
          remedy: "Send a `Host` header, and percent-encode the URL.",
        },
        {
          type: "https-only",
          status: [400],
          cause: "You sent plain HTTP to a port that uses TLS.",
          remedy: "Use `https://`.",
        },
        {
          type: "not-found",
          status: [404],
          cause: "There is no such route, or the node, service or operation that you named doesn't exist.",
          remedy: "Check the path. A missing record is `unknown`.",
        },
        {
          type: "method-not-allowed",
          status: [405],
          cause: "The route doesn't take this method.",
          remedy: "Use a method from the `Allow` header.",
        },
        {
          type: "bad-path",
          status: [400],
          cause: "A name in the path is badly percent-encoded or has the wrong form.",
          remedy: "Encode the name as UTF-8, and write `%` as `%25`.",
        },
        {
          type: "bad-parameter",
          status: [400],
          cause: "A query parameter is missing or has an invalid value.",
          remedy: "Correct the parameter that the detail names.",
        },
        {
          type: "unknown-parameter",
          status: [400],
          cause: "The route has no such query parameter.",
          remedy: "Check the spelling. The detail lists the route's parameters.",
        },
        {
          type: "bad-duration",
          status: [400],
          cause: "A duration has no unit, or is out of range.",
          remedy: "Write a duration such as `500ms` or `24h`.",
        },
        {
          type: "bad-size",
          status: [400],
          cause: "A size has no valid unit.",
          remedy: "Write a size such as `64MiB`.",
        },
        {
          type: "bad-time",
          status: [400],
          cause: "A time can't be parsed.",
          remedy: "Write the time as in the detail's example.",
        },
        {
          type: "bad-json",
          status: [400],
          cause: "The body is not valid JSON in UTF-8.",
          remedy: "Correct the body.",
        },
        {
          type: "not-utf8",
          status: [400],
          cause: "A text, a file or a line of an import is not UTF-8.",
          remedy: "Convert the text to UTF-8.",
        },
        {
          type: "bad-base64",
          status: [400],
          cause: "A `$b64` value or a key is not valid base64.",
          remedy: "Encode the bytes as in RFC 4648, with padding.",
        },
        {
          type: "bad-base64url",
          status: [400],
          cause: "A value is not valid base64url.",
          remedy: "Encode the bytes as base64url, without padding.",
        },
        {
          type: "bad-content-length",
          status: [400],
          cause: "`Content-Length` is not a number.",
          remedy: "Send the body's length in bytes.",
        },
        {
          type: "bad-content-type",
          status: [400],
          cause: "The content type of a value or a file is malformed or too long.",
          remedy: "Send a media type such as `image/jpeg`.",
        },
        {
          type: "unsupported-type",
          status: [415],
          cause:
            "The route or the record doesn't take this content type or charset. No route takes `multipart/form-data`.",
          remedy: "Send the type that the detail names. Send a file as the body itself, and not in a form.",
        },
        {
          type: "unsupported-encoding",
          status: [415],
          cause: "The body has a `Content-Encoding`.",
          remedy: "Send the body uncompressed.",
        },
        {
          type: "unsupported-transfer-encoding",
          status: [501],
          cause: "`Transfer-Encoding` is not `chunked`.",
          remedy: "Use `chunked` or `Content-Length`.",
        },
        {
          type: "partial-put",
          status: [400],
          cause: "A PUT has a `Content-Range`.",
          remedy: "Send the whole value, or upload a [file](../build/files.md) in parts.",
        },
        {
          type: "bad-digest",
          status: [400],
          cause: "A digest header is malformed or has no supported hash.",
          remedy: "Send `Content-Digest: sha-256=:BASE64:`.",
        },
        {
          type: "digest-mismatch",
          status: [400],
          cause: "The body doesn't match its digest header.",
          remedy: "Check how you compute the digest, and send the request again.",
        },
        {
          type: "unexpected-body",
          status: [400],
          cause: "The request has a body, but its route takes none.",
          remedy: "Put the options into the query, as in `?dryRun`.",
        },
        {
          type: "body-incomplete",
          status: [400],
          cause: "The body broke off before its end.",
          remedy: "Send the request again.",
        },
        {
          type: "request-timeout",
          status: [408],
          cause: "The request didn't arrive in time.",
          remedy: "Send the request again, on a new connection.",
        },
        {
          type: "body-too-large",
          status: [413],
          cause:
            "The body exceeds the limit of its route, or would take [too much memory](limits.md#memory-of-requests).",
          remedy: "Send less. The detail names the limit.",
        },
        {
          type: "headers-too-large",
          status: [431],
          cause: "The URL and the headers exceed `limits.header_bytes`.",
          remedy: "Send shorter headers, or raise the limit.",
        },
        {
          type: "chunk-extensions-too-large",
          status: [413],
          cause: "The chunks of the body have too many extensions.",
          remedy: "Send chunks without extensions.",
        },
        {
          type: "bad-forward",
          status: [400],
          cause: "`Starling-Forward` has an unknown value.",
          remedy: "Send `yes` or `no`.",
        },
      ],
    },
  ],
};
