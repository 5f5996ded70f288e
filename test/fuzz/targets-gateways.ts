import { packetBytesOf, withArmor } from "../../src/gateways/hkp/armor.ts";
import { encodeCertificate } from "../../src/gateways/hkp/certificate.ts";
import { listingOf } from "../../src/gateways/hkp/listing.ts";
import { termsOf } from "../../src/gateways/hkp/search.ts";
import { InputError } from "../../src/kernel/assert.ts";
import { equalBytes, utf8 } from "../../src/kernel/bytes.ts";
import { Owner, VERSION_6 } from "../gateways/owner.ts";
import { vetted } from "../gateways/vetted.ts";
import { cryptography } from "../sim/cryptography.ts";
import { claim, type Target } from "./target.ts";

function certificates(): Uint8Array[] {
  const ann = new Owner("ann");
  const bytes = ann.certificate(ann.revocation(), ann.name("Ann <ann@example.org>"), ann.subkey(new Owner("laptop")));
  return [bytes, VERSION_6.bytes, utf8(withArmor(bytes))];
}

async function parseCertificate(input: Uint8Array): Promise<boolean> {
  const certificate = await (async () => vetted(packetBytesOf(input)))().catch((error: unknown) => {
    if (error instanceof InputError) return null;
    throw error;
  });
  if (!certificate) return false;
  const bytes = encodeCertificate(cryptography, certificate);
  claim(
    equalBytes(encodeCertificate(cryptography, await vetted(bytes, certificate)), bytes),
    "changes when it is sent again",
  );
  claim(/^[ -~\n]*$/.test(listingOf(cryptography, [certificate], 0)), "has a listing that is no ASCII");
  claim(termsOf(cryptography, certificate).length > 0, "can't be found");
  return true;
}

export const GATEWAY_TARGETS: readonly Target[] = [
  { name: "openpgp-certificate", seeds: certificates, parse: parseCertificate, isAsync: true, inputsInTest: 1_000 },
];
