import { z } from "zod";
import { agreedSecuritySchema } from "../../core/metadata/schemas.ts";
import { fromUtf8, utf8 } from "../../kernel/bytes.ts";
import type { Address, Env } from "../../runtime/env/env.ts";
import { bytes, parseBody } from "../../runtime/transport/frames.ts";
import type { PeerListener } from "../../runtime/transport/listener.ts";
import { callRpc, defineRpc } from "../../runtime/transport/rpc.ts";
import { decryptWith, encryptFor } from "./key-exchange.ts";

// The RPC by which members get certificates and keys from each other. It uses separate links, which a member may open even if it missed
// changes while it was down.

const pem = z.string().max(16_384);
const requestSchema = z.object({
  publicKey: pem,
  /** The names and addresses by which clients call the node. */
  hosts: z.array(z.string().max(255)).max(32),
  /** Whether the node wants a certificate for this key. */
  certificate: z.boolean(),
});
export type CredentialRequest = z.infer<typeof requestSchema>;

const responseSchema = z.object({
  security: agreedSecuritySchema,
  /** Null if the node requested no certificate, or if this member doesn't have the authority's key. */
  certificate: pem.nullable(),
  /** Encrypted for the requesting node's key, because links may be unencrypted while a cluster gets its certificates.
   *  Sent as `sealed`. */
  sealed: bytes,
});
export type CredentialResponse = z.infer<typeof responseSchema>;

const secretsSchema = z.object({
  /** PEM; empty for members that may not admit new nodes. */
  authorityKeys: pem,
  gossipKeys: z.array(z.string().max(64)).max(16),
});
export type Secrets = z.infer<typeof secretsSchema>;

const CREDENTIALS = defineRpc("security", requestSchema, responseSchema);
const TIMEOUT_MS = 5_000;

/** Rejects with LinkError if the member doesn't respond, and with InputError if it refuses. */
export async function requestCredentials(
  env: Env,
  peerListener: PeerListener,
  to: { node: string; address: Address },
  request: CredentialRequest,
): Promise<CredentialResponse> {
  const { link } = await peerListener.dialer.dial({
    ...to,
    env,
    hello: { ...peerListener.ownHello, traffic: "security" },
    heartbeatMs: peerListener.heartbeatMs,
    handlers: { onClose() {} },
  });
  try {
    return await callRpc(link, CREDENTIALS, request, TIMEOUT_MS);
  } finally {
    link.close("it was answered");
  }
}

/** @param answer handles a request; rejects with InputError to refuse it */
export function serveCredentials(
  peerListener: PeerListener,
  answer: (request: CredentialRequest, node: string) => Promise<CredentialResponse>,
): void {
  peerListener.serve(["security"], {
    answer: (_, body, { node }) => answer(parseBody(CREDENTIALS.request, body), node),
  });
}

export function encryptSecrets(publicKey: string, secrets: Secrets): Uint8Array {
  return encryptFor(publicKey, utf8(JSON.stringify(secrets)));
}

/** Throws InputError. */
export function decryptSecrets(privateKey: string, encrypted: Uint8Array): Secrets {
  return parseBody(secretsSchema, JSON.parse(fromUtf8(decryptWith(privateKey, encrypted))));
}
