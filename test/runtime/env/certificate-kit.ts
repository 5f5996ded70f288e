import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { issue, makeAuthority, makeKeyPair } from "../../../src/security/pki/authority.ts";

/** Writes a node's certificate into the folder. Returns the Env's option, and the authority that a client must trust. */
export async function writeCertificate(folder: string) {
  const authority = await makeAuthority("birds");
  const { privateKey, publicKey } = makeKeyPair();
  const tls = { cert: join(folder, "crt"), key: join(folder, "key"), ca: join(folder, "ca") };
  writeFileSync(tls.key, privateKey);
  writeFileSync(tls.cert, await issue(authority, { node: "n1", publicKey, hosts: [], lifeMs: 86_400_000 }));
  writeFileSync(tls.ca, authority.certificate);
  return { tls, ca: authority.certificate };
}
