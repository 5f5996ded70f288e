import { addTo, type Certificate, PRIMARY } from "../../src/gateways/hkp/certificate.ts";
import { readKey } from "../../src/gateways/hkp/keys.ts";
import { malformed, TAG } from "../../src/gateways/hkp/packets.ts";
import { certificatesIn, Vetting } from "../../src/gateways/hkp/vetting.ts";
import { cryptography } from "../sim/cryptography.ts";

const pause = async (): Promise<void> => {};

/** The stored certificate after an upload. Only the upload's first certificate counts. */
export async function vetted(upload: Uint8Array, stored: Certificate = new Map()): Promise<Certificate> {
  const [packets = []] = await certificatesIn(upload, pause);
  const [primary] = packets;
  if (primary?.tag !== TAG.key) throw malformed("the upload has no key");
  const vetting = new Vetting({ cryptography, pause }, readKey(cryptography, primary.body), stored);
  await vetting.take(packets);
  addTo(vetting.whole, PRIMARY, primary);
  return vetting.whole;
}
