import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { certificatesIn, fingerprintOf } from "../../security/pki/certificates.ts";
import { readIfThere } from "../node/cluster-file.ts";
import { CliError, EXIT, type ExitCode } from "./exit.ts";

// Sends requests with the certificate authority and the client certificate from the command line.

/** A request to a node, in the form that `fetch` accepts. */
export interface NodeRequest {
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly signal: AbortSignal;
  readonly body?: string | Uint8Array | ReadableStream<Uint8Array> | undefined;
}

/** The certificates that the options of this command line name, as PEM. */
interface Certificates {
  /** The authority of the nodes; by default, the authorities that Node.js trusts. */
  readonly ca?: string | undefined;
  /** The client certificate that is presented to the nodes. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
}

let certificates: Certificates = {};

export function installCertificates({ ca, cert, key }: Certificates): void {
  if ((cert === undefined) !== (key === undefined))
    throw new CliError(
      EXIT.usage,
      "--cert and --key go together: they name a certificate and its private key (for the keys of an import, use --key-column)",
    );
  certificates = {
    ca: readPem(ca, "--ca", "CERTIFICATE"),
    cert: readPem(cert, "--cert", "CERTIFICATE"),
    key: readPem(key, "--key", "PRIVATE KEY"),
  };
}

function readPem(file: string | undefined, option: string, kind: string): string | undefined {
  if (file === undefined) return undefined;
  const text = readIfThere(file);
  if (text === null) throw new CliError(EXIT.usage, `there is no file ${file}, which ${option} names`);
  if (!text.includes(`${kind}-----`))
    throw new CliError(EXIT.usage, `${file} contains no ${kind.toLowerCase()}: ${option} needs a PEM file`);
  return text;
}

/** How many redirects from member to member are followed. */
const HOPS_MAX = 3;
/** How long to wait for the certificate of an authority. */
const LEARN_MS = 10_000;
const AUTHORITIES_CHARS = 65_536;

/** Fetches the certificate (PEM) of the authority that a join token names from a node. Rejects with a CliError if the node has another
 *  authority, because the node then isn't in the token's cluster. */
export function learnAuthority(url: string, fingerprint: string): Promise<string> {
  return new Promise((resolve, reject) => {
    // Nothing in the response is trusted, except a certificate with this fingerprint.
    const outgoing = request(
      `${url}/cluster/authority`,
      { rejectUnauthorized: false, timeout: LEARN_MS },
      (response) => {
        let text = "";
        response.setEncoding("utf8").on("data", (part: string) => {
          text += part;
          if (text.length > AUTHORITIES_CHARS) response.destroy();
        });
        response.on("close", () => {
          const certificate = certificatesIn(text).find((pem) => fingerprintOf(pem) === fingerprint);
          if (certificate !== undefined) resolve(certificate);
          else fail(EXIT.refused, `${url} belongs to another cluster than the token: nothing was sent there`);
        });
      },
    );
    const fail = (exitCode: ExitCode, why: string): void => {
      reject(new CliError(exitCode, why));
      outgoing.destroy();
    };
    outgoing.on("error", (error: NodeJS.ErrnoException) =>
      fail(EXIT.unreachable, `cannot reach ${url} (${error.code ?? error.message}): is it a node with certificates?`),
    );
    outgoing.on("timeout", () => fail(EXIT.unreachable, `${url} sent no certificate within ${LEARN_MS / 1_000} s`));
    outgoing.end();
  });
}

/** Does the same as `fetch`, which has no way to name trusted authorities for one request.
 *  @param ca the authority of this node only; the certificate may then have any host name */
export function send(url: string, nodeRequest: NodeRequest, ca?: string, hopsLeft = HOPS_MAX): Promise<Response> {
  if (!url.startsWith("https:") || (ca ?? certificates.ca ?? certificates.cert) === undefined) {
    const { body, ...rest } = nodeRequest;
    return fetch(url, { ...rest, ...(body !== undefined && { body, duplex: "half" }) });
  }
  const { method, headers, signal, body } = nodeRequest;
  const trust = ca === undefined ? certificates : { ca, checkServerIdentity: () => undefined };
  return new Promise((resolve, reject) => {
    const outgoing = request(url, { method, headers, signal, ...trust }, (response) => {
      const { location } = response.headers;
      if (response.statusCode !== 307 || location === undefined || hopsLeft === 0) return resolve(responseOf(response));
      response.resume();
      send(new URL(location, url).href, nodeRequest, ca, hopsLeft - 1).then(resolve, reject);
    });
    outgoing.on("error", reject);
    if (body instanceof ReadableStream) pipeline(Readable.from(body), outgoing).catch(reject);
    else outgoing.end(body);
  });
}

const WITHOUT_BODY = [204, 205, 304];

function responseOf(response: IncomingMessage): Response {
  const { statusCode: status = 0, statusMessage: statusText = "", headers: rawHeaders } = response;
  const headers = new Headers();
  for (const [name, value] of Object.entries(rawHeaders)) headers.set(name, String(value));
  if (!WITHOUT_BODY.includes(status)) return new Response(bodyOf(response), { status, statusText, headers });
  response.resume();
  return new Response(null, { status, statusText, headers });
}

function bodyOf(response: IncomingMessage): ReadableStream<Uint8Array> {
  const parts = response[Symbol.asyncIterator]();
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      const part = await parts.next();
      if (part.done) controller.close();
      else controller.enqueue(new Uint8Array(part.value));
    },
    cancel: () => void response.destroy(),
  });
}
