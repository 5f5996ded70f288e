import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign as signBytes,
  X509Certificate,
} from "node:crypto";
import { isIP } from "node:net";
import {
  Set as AsnSet,
  type BaseBlock,
  BitString,
  Boolean as Bool,
  Constructed,
  fromBER,
  GeneralizedTime,
  Integer,
  ObjectIdentifier,
  OctetString,
  Primitive,
  Sequence,
  UTCTime,
  Utf8String,
} from "asn1js";
import { ipToBytes } from "../../../gossip/index.ts";
import { InputError, InternalError } from "../../kernel/assert.ts";
import { utf8 } from "../../kernel/bytes.ts";

// The cluster's built-in certificate authority. It issues X.509 certificates, so that mutual TLS needs no outside PKI.

/** Lifetime of an authority. No node's certificate outlives it. */
const AUTHORITY_LIFETIME_MS = 3_650 * 86_400_000;
/** Certificates are backdated by this much, because the clocks of other machines may be behind. */
const BACKDATE_MS = 3_600_000;
/** An authority is backdated much further. If the bootstrapping node's clock is ahead, the authority can't simply be recreated,
 *  because all clients already have it. */
const AUTHORITY_BACKDATE_MS = AUTHORITY_LIFETIME_MS;

/** Both keys are PEM. */
export interface KeyPair {
  readonly privateKey: string;
  readonly publicKey: string;
}

export interface Authority {
  readonly certificate: string;
  readonly key: string;
}

export interface Subject {
  readonly node: string;
  /** PEM. */
  readonly publicKey: string;
  /** IP addresses and DNS names by which clients reach the node. */
  readonly hosts: readonly string[];
  readonly lifeMs: number;
}

export function makeKeyPair(): KeyPair {
  const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  return {
    privateKey: privateKey.export({ type: "pkcs8", format: "pem" }).toString(),
    publicKey: publicKey.export({ type: "spki", format: "pem" }).toString(),
  };
}

export function makeAuthority(cluster: string): Authority {
  const { privateKey, publicKey } = makeKeyPair();
  // Each authority gets a unique name, because TLS libraries look up a certificate's issuer by name.
  const subject = {
    name: nameOf(`Starling ${cluster} ${randomBytes(4).toString("hex")}`),
    key: createPublicKey(publicKey),
  };
  const issuer = { ...subject, sign: privateKey, untilMs: null };
  return {
    certificate: certify(subject, authorityExtensions(), issuer, AUTHORITY_LIFETIME_MS, AUTHORITY_BACKDATE_MS),
    key: privateKey,
  };
}

/** Cross-signs a new authority with the old one, so that clients that trust only the old authority can also trust the new one. */
export function crossSign({ certificate, key }: Authority, next: string): string {
  const [old, subject] = [new X509Certificate(certificate), new X509Certificate(next)];
  const issuer = { name: subjectOf(old), key: old.publicKey, sign: key, untilMs: Date.parse(old.validTo) };
  const named = { name: subjectOf(subject), key: subject.publicKey };
  return certify(named, authorityExtensions(), issuer, AUTHORITY_LIFETIME_MS, AUTHORITY_BACKDATE_MS);
}

function authorityExtensions(): Sequence[] {
  return [
    extension(BASIC_CONSTRAINTS, sequence(new Bool({ value: true })), true),
    extension(KEY_USAGE, new BitString({ valueHex: Uint8Array.of(0x06), unusedBits: 1 }), true), // certificates, revocations
  ];
}

/** Throws InputError `bad-join` if `publicKey` isn't a key.
 *  @returns the certificate as PEM */
export function issue({ certificate, key }: Authority, { node, publicKey, hosts, lifeMs }: Subject): string {
  const authority = new X509Certificate(certificate);
  const names = [
    named(URI, utf8(`starling:${node}`)),
    ...[...new Set([...hosts, "localhost", "127.0.0.1", "::1"])].map(hostName),
  ];
  const extensions = [
    extension(BASIC_CONSTRAINTS, sequence(), true),
    extension(KEY_USAGE, new BitString({ valueHex: Uint8Array.of(0x80), unusedBits: 7 }), true), // signatures
    extension(SUBJECT_ALT_NAME, sequence(...names)),
    extension(EXTENDED_KEY_USAGE, sequence(identifier(SERVER_AUTH), identifier(CLIENT_AUTH))),
  ];
  const issuer = {
    name: subjectOf(authority),
    key: authority.publicKey,
    sign: key,
    untilMs: Date.parse(authority.validTo),
  };
  return certify({ name: nameOf(node), key: parsePublicKey(publicKey) }, extensions, issuer, lifeMs);
}

function parsePublicKey(pem: string): KeyObject {
  try {
    if (pem.startsWith("-----BEGIN PUBLIC KEY-----")) return createPublicKey(pem);
  } catch {
    // reported below
  }
  throw new InputError("bad-join", "certificate.publicKey must be a public key as PEM");
}

// ---- RFC 5280

const COMMON_NAME = "2.5.4.3";
const SUBJECT_KEY_IDENTIFIER = "2.5.29.14";
const KEY_USAGE = "2.5.29.15";
const SUBJECT_ALT_NAME = "2.5.29.17";
const BASIC_CONSTRAINTS = "2.5.29.19";
const AUTHORITY_KEY_IDENTIFIER = "2.5.29.35";
const EXTENDED_KEY_USAGE = "2.5.29.37";
const SERVER_AUTH = "1.3.6.1.5.5.7.3.1";
const CLIENT_AUTH = "1.3.6.1.5.5.7.3.2";
const ECDSA_WITH_SHA256 = "1.2.840.10045.4.3.2";

// Kinds of general names.
const DNS = 2;
const URI = 6;
const IP = 7;

const sequence = (...value: BaseBlock[]): Sequence => new Sequence({ value });
const identifier = (value: string): ObjectIdentifier => new ObjectIdentifier({ value });
const tagged = (tagNumber: number, value: BaseBlock): Constructed =>
  new Constructed({ idBlock: { tagClass: 3, tagNumber }, value: [value] });
const named = (tagNumber: number, valueHex: Uint8Array): Primitive =>
  new Primitive({ idBlock: { tagClass: 3, tagNumber }, valueHex });

function hostName(host: string): Primitive {
  const bytes = isIP(host) === 0 ? undefined : ipToBytes(host);
  return bytes ? named(IP, bytes) : named(DNS, utf8(host));
}

function nameOf(text: string): BaseBlock {
  return sequence(new AsnSet({ value: [sequence(identifier(COMMON_NAME), new Utf8String({ value: text }))] }));
}

function extension(id: string, value: BaseBlock, critical = false): Sequence {
  const criticalFlag = critical ? [new Bool({ value: true })] : [];
  return sequence(identifier(id), ...criticalFlag, new OctetString({ valueHex: value.toBER() }));
}

interface Named {
  readonly name: BaseBlock;
  readonly key: KeyObject;
}

interface Issuer extends Named {
  /** Private key in PEM. */
  readonly sign: string;
  /** When the issuer's own certificate expires. Null for a self-signed certificate. */
  readonly untilMs: number | null;
}

function certify(
  subject: Named,
  extensions: readonly Sequence[],
  issuer: Issuer,
  lifeMs: number,
  backdateMs = BACKDATE_MS,
): string {
  const nowMs = Date.now();
  const untilMs = Math.min(nowMs + lifeMs, issuer.untilMs ?? Number.POSITIVE_INFINITY);
  const keyId = new OctetString({ valueHex: keyIdOf(subject.key) });
  const identifiers = [
    extension(SUBJECT_KEY_IDENTIFIER, keyId),
    extension(AUTHORITY_KEY_IDENTIFIER, sequence(named(0, keyIdOf(issuer.key)))),
  ];
  const algorithm = sequence(identifier(ECDSA_WITH_SHA256));
  const content = sequence(
    tagged(0, new Integer({ value: 2 })), // version 3
    new Integer({ valueHex: serialNumber() }),
    algorithm,
    issuer.name,
    sequence(timeOf(nowMs - backdateMs), timeOf(untilMs)),
    subject.name,
    fromBER(spkiOf(subject.key)).result,
    tagged(3, sequence(...extensions, ...identifiers)),
  );
  const signature = signBytes("sha256", new Uint8Array(content.toBER()), createPrivateKey(issuer.sign));
  const der = sequence(content, algorithm, new BitString({ valueHex: new Uint8Array(signature) })).toBER();
  return new X509Certificate(new Uint8Array(der)).toString();
}

function subjectOf(certificate: X509Certificate): BaseBlock {
  return partOf(partOf(fromBER(new Uint8Array(certificate.raw)).result, 0), 5);
}

function partOf(block: BaseBlock, index: number): BaseBlock {
  const part = block instanceof Sequence ? block.valueBlock.value[index] : undefined;
  if (!part) throw new InternalError("a certificate that Node.js has parsed consists of ASN.1 sequences");
  return part;
}

/** Years from 2050 on need the longer form. */
function timeOf(ms: number): BaseBlock {
  const valueDate = new Date(Math.floor(ms / 1_000) * 1_000);
  return valueDate.getUTCFullYear() < 2050 ? new UTCTime({ valueDate }) : new GeneralizedTime({ valueDate });
}

function spkiOf(key: KeyObject): Uint8Array<ArrayBuffer> {
  return new Uint8Array(key.export({ type: "spki", format: "der" }));
}

function keyIdOf(key: KeyObject): Uint8Array {
  return new Uint8Array(createHash("sha256").update(spkiOf(key)).digest()).slice(0, 20);
}

/** Positive, and different for each certificate. */
function serialNumber(): Uint8Array {
  const bytes = new Uint8Array(randomBytes(16));
  bytes[0] = 0x40 | ((bytes[0] ?? 0) & 0x3f);
  return bytes;
}
