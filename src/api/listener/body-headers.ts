import { InputError } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Cryptography } from "../../runtime/env/cryptography.ts";
import { checkEncoding, hasContent, mediaType } from "./body.ts";
import { badDigest, DIGEST_HEADERS, type Digest, DigestVerifier, digestsIn } from "./body-digests.ts";
import type { HttpRequest } from "./request.ts";

// Applies or refuses the headers that change what a body means. Each port calls this before it routes a request, so neither a handler
// nor a node to which the request is forwarded needs to know them.

const NONE: readonly string[] = [];

/** Media types that wrap the content for its transfer: a form, as from `curl -F` or a FormData, and a list of ranges.
 *  Other multipart types are formats of files, such as `multipart/related` for a saved web page. And
 *  `application/x-www-form-urlencoded` says nothing about the body, because curl sends any bytes with that type. */
const ENVELOPE = /^multipart\/(?:form-data|byteranges)\s*(?:;|$)/i;

/** Throws if the body can't be taken as its headers describe it. A body that is still arriving is replaced by one whose last read fails
 *  unless it matches its digests.
 *  @param own headers that the port's protocol handles itself
 *  @returns the verifier, if the body is still arriving and has a digest */
export function checkBodyHeaders(
  call: HttpRequest,
  hashing: Pick<Cryptography, "hasher">,
  own: readonly string[] = NONE,
): DigestVerifier | null {
  if (!hasContent(call)) return null;
  const { headers, body, source } = call;
  // Node's parser removes only `chunked`. Any coding before it would be stored as part of the value.
  if (headers.has("transfer-encoding") && headers.get("transfer-encoding")?.toLowerCase() !== "chunked")
    throw new ProblemError("unsupported-transfer-encoding", "the only Transfer-Encoding that a node takes is chunked");
  if (!own.includes("content-encoding")) checkEncoding(call);
  if (ENVELOPE.test(headers.get("content-type") ?? "") && !own.includes("content-type")) throw envelopeSent(call);
  // With other methods, a server must ignore this header (RFC 9110, 14.4).
  if (call.method === "PUT" && headers.has("content-range") && !own.includes("content-range"))
    throw new InputError(
      "partial-put",
      "a PUT replaces the whole value, so it takes no Content-Range: send all of it, or send a file in parts to /v1/uploads",
    );
  if (headers.has("trailer") && /digest|content-md5/i.test(headers.get("trailer") ?? ""))
    throw badDigest("a digest in a trailer can't be verified");
  let digests: Digest[] | undefined;
  for (const name of DIGEST_HEADERS)
    if (headers.has(name) && !own.includes(name)) digests = [...(digests ?? []), ...digestsIn(headers, name)];
  if (!digests) return null;
  const verifier = new DigestVerifier(hashing, digests);
  if (body || !source) {
    verifier.finish(body);
    return null;
  }
  const stream = ReadableStream.from(verifier.verified(() => source.body));
  const arrayBuffer = (): Promise<ArrayBuffer> => new Response(stream).arrayBuffer();
  call.source = { headers: source.headers, signal: source.signal, body: stream, arrayBuffer };
  return verifier;
}

function envelopeSent(call: HttpRequest): ProblemError {
  const curl = `curl -X ${call.method} --data-binary @FILE -H 'Content-Type: TYPE' URL`;
  const fetch = `fetch(url, { method: "${call.method}", body: file })`;
  return new ProblemError(
    "unsupported-type",
    `a node doesn't unpack ${mediaType(call)}: send the content itself as the body, as in \`${curl}\` or \`${fetch}\``,
  );
}

export function hasDigest({ headers }: HttpRequest): boolean {
  return DIGEST_HEADERS.some((name) => headers.has(name));
}
