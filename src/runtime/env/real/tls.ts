import { createHash, createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import type { Socket } from "node:net";
import type { SecureContextOptions, TLSSocket, TlsOptions } from "node:tls";
import { InputError } from "../../../kernel/assert.ts";
import type { CertificateFiles, ClientCertificate, Log, OwnCertificates } from "../env.ts";

// TLS credentials with hot reload, and the identity of a peer from its certificate.

/** How often the files are checked for changes. They are small, and a check costs less than a connection. */
const CHECK_MS = 2_000;

interface Material {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
  /** Empty: clients aren't asked for certificates. */
  readonly clients: string;
}

/** A TLS server, or the socket thread that has one. */
interface Renewable {
  setSecureContext(options: SecureContextOptions): void;
  once(event: "close", listener: () => void): unknown;
}

/** This node's certificate and key, and the certificate of the authority that signs all nodes' certificates. Changed files are used from
 *  the next connection on. While the files don't match each other, the last matching set stays in use. */
export class Certificates implements OwnCertificates {
  readonly #files: CertificateFiles;
  readonly #log: Log;
  readonly #servers = new Map<Renewable, () => SecureContextOptions>();
  #material: Material;
  /** Why the last reload failed, so that each reason is logged once. */
  #lastError: string | null = null;
  /** The times between which both the certificate and its authority's are valid. */
  beginsAtMs = 0;
  expiresAtMs = 0;
  known: OwnCertificates["known"] = () => undefined;
  takesPlain: boolean;
  readonly #plain = new Set<Socket>();

  /** Throws InputError `bad-certificate`, which names the wrong file. */
  constructor(files: CertificateFiles, log: Log) {
    this.#files = files;
    this.#log = log;
    this.takesPlain = files.takesPlain ?? false;
    this.#material = readAll(files);
    this.#use(checkMaterial(files, this.#material));
    setInterval(() => void this.checkFiles(), CHECK_MS).unref();
  }

  /** Records the validity period, and warns if it excludes the present. Otherwise only peers and clients would notice a wrong clock. */
  #use({ beginsAtMs, expiresAtMs }: Lifetime): void {
    Object.assign(this, { beginsAtMs, expiresAtMs });
    const nowMs = Date.now();
    if (beginsAtMs <= nowMs && nowMs <= expiresAtMs) return;
    this.#log.warn("tls.not-valid-now", {
      begins: new Date(beginsAtMs).toISOString(),
      expires: new Date(expiresAtMs).toISOString(),
      reason:
        "peers and clients refuse this certificate now: check that this machine's clock is right, and was right when the certificate was issued",
    });
  }

  /** The options for the next connection. */
  get options(): SecureContextOptions {
    const { cert, key, ca } = this.#material;
    return { cert, key, ca };
  }

  /** The options for the next client connection. A client without a valid certificate may connect, because it may have a token. */
  get forClients(): TlsOptions {
    const { cert, key, ca, clients } = this.#material;
    return clients === ""
      ? { cert, key, ca }
      : { cert, key, ca: [ca, clients], requestCert: true, rejectUnauthorized: false };
  }

  /** The certificate that a client presented. Null if it presented none, or if clients aren't asked for one. */
  shownBy(socket: TLSSocket): ClientCertificate | null {
    const { clients } = this.#material;
    const certificate = clients === "" ? undefined : socket.getPeerX509Certificate();
    if (!certificate) return null;
    const isFromClientCa = certificatesIn(clients).some(({ publicKey }) => certificate.verify(publicKey));
    const { issuer } = certificate;
    const wrong = !socket.authorized
      ? whyUntrusted(certificate, String(socket.authorizationError))
      : isFromClientCa
        ? null // `authorized` alone isn't enough: it is true for a node's certificate, too
        : `it is from ${issuer.replaceAll("\n", ", ")}, which signs no clients' certificates here`;
    const { CN: name } = certificate.toLegacyObject().subject;
    return { name: typeof name === "string" ? name : "", untilMs: Date.parse(certificate.validTo), wrong };
  }

  /** Tracks a connection without TLS, so that `refusePlain` can close it. */
  notePlain(socket: Socket): void {
    this.#plain.add(socket);
    socket.once("close", () => this.#plain.delete(socket));
  }

  refusePlain(): void {
    this.takesPlain = false;
    for (const socket of this.#plain) socket.destroy();
  }

  /** Keeps the certificate of a server up to date until the server closes.
   *  @param options returns the options with which a new server would be made */
  renew(server: Renewable, options: () => SecureContextOptions): void {
    this.#servers.set(server, options);
    server.once("close", () => this.#servers.delete(server));
  }

  async checkFiles(): Promise<void> {
    const { cert, key, ca, clients = "" } = this.#files;
    try {
      const texts = await Promise.all(
        [cert, key, ca, clients].map((path) => (path === "" ? "" : readFile(path, "utf8"))),
      );
      const [newCert = "", newKey = "", newCa = "", newClients = ""] = texts;
      const latest: Material = { cert: newCert, key: newKey, ca: newCa, clients: newClients };
      if (isSame(latest, this.#material)) return;
      const lifetime = checkMaterial(this.#files, latest);
      this.#material = latest;
      for (const [server, options] of this.#servers) server.setSecureContext(options());
      this.#lastError = null;
      this.#log.info("tls.renewed", { expires: new Date(lifetime.expiresAtMs).toISOString() });
      this.#use(lifetime);
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      if (reason !== this.#lastError) this.#log.warn("tls.not-renewed", { reason });
      this.#lastError = reason;
    }
  }
}

function isSame(a: Material, b: Material): boolean {
  return a.cert === b.cert && a.key === b.key && a.ca === b.ca && a.clients === b.clients;
}

function readAll({ cert, key, ca, clients }: CertificateFiles): Material {
  const read = (path: string): string => {
    try {
      return readFileSync(path, "utf8");
    } catch (error) {
      throw badCertificate(path, error);
    }
  };
  return { cert: read(cert), key: read(key), ca: read(ca), clients: clients === undefined ? "" : read(clients) };
}

type Lifetime = Pick<OwnCertificates, "beginsAtMs" | "expiresAtMs">;

/** Throws if the files are malformed or don't match. @returns the period in which the certificate and its authority's are both valid */
function checkMaterial(files: CertificateFiles, { cert, key, ca, clients }: Material): Lifetime {
  const parsed = <T>(path: string, parse: () => T): T => {
    try {
      return parse();
    } catch (error) {
      throw badCertificate(path, error);
    }
  };
  const own = parsed(files.cert, () => new X509Certificate(cert));
  const authority = parsed(files.ca, () => new X509Certificate(ca));
  const isPair = own.checkPrivateKey(parsed(files.key, () => createPrivateKey(key)));
  if (!isPair) throw new InputError("bad-certificate", `the key in ${files.key} isn't that of ${files.cert}`);
  if (files.clients !== undefined) parsed(files.clients, () => checkClients(clients, ca));
  return {
    beginsAtMs: Math.max(Date.parse(own.validFrom), Date.parse(authority.validFrom)),
    expiresAtMs: Math.min(Date.parse(own.validTo), Date.parse(authority.validTo)),
  };
}

const BLOCK = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

function certificatesIn(pem: string): X509Certificate[] {
  return (pem.match(BLOCK) ?? []).map((block) => new X509Certificate(block));
}

/** The clients' authority must differ from the nodes'. Otherwise a client's certificate could pass as a node's, and vice versa. */
function checkClients(clients: string, nodes: string): void {
  const keysIn = (pem: string): string[] =>
    certificatesIn(pem).map(({ publicKey }) => publicKey.export({ type: "spki", format: "pem" }).toString());
  const own = keysIn(clients);
  if (own.length === 0) throw new Error("it holds no certificate as PEM");
  if (keysIn(nodes).some((key) => own.includes(key)))
    throw new Error(
      "it is the authority of nodes, so a client's certificate could pass as a node's; use a separate authority for clients",
    );
}

function badCertificate(path: string, error: unknown): InputError {
  const why = error instanceof Error ? error.message : String(error);
  return new InputError("bad-certificate", `${path} can't be used: ${why}`);
}

export const UNTRUSTED = "its certificate is not of the authority that this node trusts";

/** Returns a function that checks the peer's certificate against a node id. The function returns null if the peer is that node, and
 *  otherwise the reason (`Stream.whyNot`). */
export function peerVerifierOf(
  socket: TLSSocket,
  own: Pick<OwnCertificates, "known">,
): (node: string, isLate?: boolean) => string | null {
  const certificate = socket.getPeerX509Certificate(); // Node returns it only once
  if (!certificate) return () => "it shows no certificate";
  const wrong = socket.authorized ? null : whyUntrusted(certificate, String(socket.authorizationError));
  const names = nodesIn(certificate.subjectAltName ?? "");
  const key = createHash("sha256")
    .update(certificate.publicKey.export({ type: "spki", format: "der" }))
    .digest("hex");
  return (node, isLate = false) => {
    const known = own.known(node);
    const isKnown = known?.key === key;
    if (wrong !== null && !isLate) return wrong;
    if (wrong !== null && !isKnown) return `${wrong}; no member is known by its key, either: it has to join anew`;
    if (!names.includes(node)) return `its certificate is for ${names.join(", ") || "no node"}, not for ${node}`;
    if (!known || isKnown || Date.parse(certificate.validFrom) >= known.fromMs) return null;
    return `it shows a certificate that ${node} has replaced since: a copy of old files, or somebody else who has them`;
  };
}

function whyUntrusted({ validFrom, validTo, issuer }: X509Certificate, error: string): string {
  if (error === "CERT_HAS_EXPIRED" && Date.parse(validTo) < Date.now())
    return `its certificate ended on ${new Date(validTo).toISOString()}, by this machine's clock`;
  if (error === "CERT_NOT_YET_VALID")
    return `its certificate begins on ${new Date(validFrom).toISOString()}: this machine's clock is behind, or the other one's was ahead`;
  return `${UNTRUSTED}: it is from ${issuer.replaceAll("\n", ", ")} (${error})`;
}

/** One alternative name of an X509Certificate, as Node formats it: quoted if it contains a separator. */
const NAME = /([^:,"]+):("(?:[^"\\]|\\.)*"|[^",]*)(?:, |$)/y;
const NODE_URI = "starling:";

/** The ids of nodes in a certificate's names: URIs such as `starling:n1`. DNS names count as ids only if there are no such URIs;
 *  otherwise they are names of hosts. */
export function nodesIn(names: string): string[] {
  const nodes: string[] = [];
  const hosts: string[] = [];
  NAME.lastIndex = 0;
  for (let name = NAME.exec(names); name !== null && name[0] !== ""; name = NAME.exec(names)) {
    const [, kind, value = ""] = name;
    if (kind === "DNS") hosts.push(value);
    if (kind === "URI" && value.startsWith(NODE_URI)) nodes.push(value.slice(NODE_URI.length));
  }
  return nodes.length > 0 ? nodes : hosts;
}
