import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { certificatesIn, fingerprintOf } from "../../security/pki/certificates.ts";
import { readIfThere } from "../node/cluster-file.ts";
import { CliError, EXIT, type ExitCode } from "./exit.ts";

// Sends requests with the authority and the client certificate that the command was given.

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
  /** The client certificate that is shown to the nodes. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
}

let own: Certificates = {};

export function useCertificates({ ca, cert, key }: Certificates): void {
  if ((cert === undefined) !== (key === undefined))
    throw new CliError(
      EXIT.usage,
      "--cert and --key go together: a certificate, and its key (--key-column is what names the keys of an import)",
    );
  own = {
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

/** Asks the node at an address for the certificate (PEM) of the authority that a join token names. Rejects with a CliError if the node has
 *  another authority, because it then isn't in the token's cluster. */
export function learnAuthority(url: string, fingerprint: string): Promise<string> {
  return new Promise((resolve, reject) => {
    // Nothing in the answer is trusted, except a certificate with this fingerprint.
    const asking = request(`${url}/cluster/authority`, { rejectUnauthorized: false, timeout: LEARN_MS }, (answer) => {
      let text = "";
      answer.setEncoding("utf8").on("data", (part: string) => {
        text += part;
        if (text.length > AUTHORITIES_CHARS) answer.destroy();
      });
      answer.on("close", () => {
        const found = certificatesIn(text).find((one) => fingerprintOf(one) === fingerprint);
        if (found !== undefined) resolve(found);
        else fail(EXIT.refused, `${url} belongs to another cluster than the token: nothing was sent there`);
      });
    });
    const fail = (exitCode: ExitCode, why: string): void => {
      reject(new CliError(exitCode, why));
      asking.destroy();
    };
    asking.on("error", (error: NodeJS.ErrnoException) =>
      fail(EXIT.unreachable, `cannot reach ${url} (${error.code ?? error.message}): is it a node with certificates?`),
    );
    asking.on("timeout", () => fail(EXIT.unreachable, `${url} sent no certificate within ${LEARN_MS / 1_000} s`));
    asking.end();
  });
}

/** Does the same as `fetch`, which on Node 20 has no way to name trusted authorities.
 *  @param ca the authority of this node only; the certificate may then have any host name */
export function send(url: string, asked: NodeRequest, ca?: string, hopsLeft = HOPS_MAX): Promise<Response> {
  if (!url.startsWith("https:") || (ca ?? own.ca ?? own.cert) === undefined) {
    const { body, ...rest } = asked;
    return fetch(url, { ...rest, ...(body !== undefined && { body, duplex: "half" }) });
  }
  const { method, headers, signal, body } = asked;
  const trust = ca === undefined ? own : { ca, checkServerIdentity: () => undefined };
  return new Promise((resolve, reject) => {
    const asking = request(url, { method, headers, signal, ...trust }, (answer) => {
      const { location } = answer.headers;
      if (answer.statusCode !== 307 || location === undefined || hopsLeft === 0) return resolve(responseOf(answer));
      answer.resume();
      send(new URL(location, url).href, asked, ca, hopsLeft - 1).then(resolve, reject);
    });
    asking.on("error", reject);
    if (body instanceof ReadableStream) pipeline(Readable.from(body), asking).catch(reject);
    else asking.end(body);
  });
}

const WITHOUT_BODY = [204, 205, 304];

function responseOf(answer: IncomingMessage): Response {
  const { statusCode: status = 0, statusMessage: statusText = "", headers: named } = answer;
  const headers = new Headers();
  for (const [name, value] of Object.entries(named)) headers.set(name, String(value));
  if (!WITHOUT_BODY.includes(status)) return new Response(bodyOf(answer), { status, statusText, headers });
  answer.resume();
  return new Response(null, { status, statusText, headers });
}

function bodyOf(answer: IncomingMessage): ReadableStream<Uint8Array> {
  const parts = answer[Symbol.asyncIterator]();
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      const part = await parts.next();
      if (part.done) controller.close();
      else controller.enqueue(new Uint8Array(part.value));
    },
    cancel: () => void answer.destroy(),
  });
}
