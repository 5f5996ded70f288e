// Everything that other code may use of the gossip machine alone: `starlingdb/gossip/machine`. drivers/pool.ts adds clock and
// sockets to it.

export { Swim } from "./swim/machine.ts";
export { incarnationOfStart, PROFILES, type Profile, type ProfileName, profileProblems } from "./swim/profile.ts";
export type {
  Effect,
  KeyOperation,
  Member,
  MemberEvent,
  MemberState,
  SwimConfig,
  SwimCounts,
  SwimEvent,
  SwimSelf,
} from "./swim/protocol.ts";
export { contactTag } from "./swim/regional-address.ts";
export { estimatedRttMs } from "./swim/vivaldi.ts";
export { canonicalHost, type Endpoint, ipToBytes, isLoopback, isWildcard } from "./wire/address.ts";
export { Envelope, type EnvelopeOptions } from "./wire/envelope.ts";
export { KEYS_MAX, Keyring } from "./wire/keyring.ts";
export { decodeMessage, encodeMessage, type Message, type NodeState } from "./wire/messages.ts";
export { type DecodedPacket, decodePacket, encodePacket, roomForMessages } from "./wire/packet.ts";
export { encodeStream, type PushPull, StreamDecoder, type StreamLimits, type StreamMessage } from "./wire/stream.ts";
export { decodeTags, encodeTags } from "./wire/tags.ts";
