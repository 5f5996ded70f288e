import type { Row } from "../../../crdt/index.ts";
import { type PlainOp, type Stored, storedIn } from "../../db/api.ts";
import { equalBytes, utf8 } from "../../kernel/bytes.ts";
import { addTo, type Certificate, PRIMARY } from "./certificate.ts";
import { type Hashing, readKey } from "./keys.ts";
import { encodePacket, type Packet, packetsOf, TAG } from "./packets.ts";
import { readSignature } from "./signatures.ts";
import type { Steps } from "./throttle.ts";
import { unlessMalformed } from "./validation.ts";

// Maps certificates to records and back (docs/protocols/key-server.md, Records).

export const BUCKET = {
  certificates: "pgp",
  index: "pgp-index",
  forgotten: "pgp-forgotten",
  confirmed: "pgp-confirmed",
} as const;

const PACKET_FIELD = "packet";
const LAYOUT: PlainOp = { path: ["layout"], slot: { op: "assign", contentType: "application/json", bytes: utf8("1") } };
const PART_TAGS: readonly number[] = [TAG.key, TAG.userId, TAG.photo, TAG.subkey];

/** The bucket is an ordinary one, so a client of the HTTP API may have written anything. Such values are ignored. */
function packetIn(hashing: Hashing, { path, bytes }: Stored): Packet | null {
  return unlessMalformed(() => {
    const [packet] = path.length === 2 ? packetsOf(bytes) : [];
    if (!packet) return null;
    const { tag, body } = packet;
    if (tag === TAG.signature) readSignature(body);
    if (tag === TAG.key || tag === TAG.subkey) readKey(hashing, body);
    const isPart = PART_TAGS.includes(tag) && (tag === TAG.key) === (path[0] === PRIMARY);
    return (path[1] === PACKET_FIELD ? isPart : tag === TAG.signature) ? packet : null;
  });
}

/** Reads a certificate from its row. The primary key may be missing, if a delete and an upload were concurrent. */
export function* certificateIn(hashing: Hashing, row: Row): Steps<Certificate> {
  const certificate: Certificate = new Map();
  for (const [name = "", values] of Map.groupBy(storedIn(row), ({ path }) => path[0])) {
    const packets: { readonly field: string; readonly packet: Packet }[] = [];
    for (const value of values) {
      yield value.bytes.length;
      const packet = packetIn(hashing, value);
      if (packet) packets.push({ field: value.path[1] as string, packet });
    }
    const partPacket = packets.find(({ field }) => field === PACKET_FIELD)?.packet;
    if (!partPacket) continue;
    for (const { field, packet } of packets)
      addTo(certificate, name, partPacket, field === PACKET_FIELD ? undefined : [field, packet.body]);
  }
  return certificate;
}

/** The operations that leave a row with exactly one form of each packet of a certificate, which also resolves concurrent forms. Each packet
 *  follows its signatures, and the primary key is last, so neither a new part nor a new certificate is visible before it is complete. */
export function* opsToStore(row: Row, certificate: Certificate): Steps<PlainOp[]> {
  const stored = Map.groupBy(storedIn(row), ({ path }) => path.join("/"));
  const assign = (path: readonly string[], packet: Packet): PlainOp[] => {
    const bytes = encodePacket(packet);
    const [only, other] = stored.get(path.join("/")) ?? [];
    if (only && !other && equalBytes(only.bytes, bytes)) return [];
    return [{ path, slot: { op: "assign", contentType: "application/pgp-keys", bytes } }];
  };
  const ops: PlainOp[] = [];
  const parts = [...certificate].sort(([a], [b]) => Number(a === PRIMARY) - Number(b === PRIMARY));
  for (const [name, { packet, signatures }] of parts) {
    for (const [field, body] of signatures) {
      yield body.length;
      ops.push(...assign([name, field], { tag: TAG.signature, body }));
    }
    yield packet.body.length;
    ops.push(...assign([name, PACKET_FIELD], packet));
  }
  return ops.length > 0 && !stored.has("layout") ? [LAYOUT, ...ops] : ops;
}

export const ENABLE: readonly PlainOp[] = [{ path: [], slot: { op: "enable" } }];
