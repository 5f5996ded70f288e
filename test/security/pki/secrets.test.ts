import { expect, it } from "vitest";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { makeKeyPair } from "../../../src/security/pki/authority.ts";
import { decryptWith, encryptFor } from "../../../src/security/pki/key-exchange.ts";

it("what is sealed for a key opens with it, and with no other", () => {
  const [mine, other] = [makeKeyPair(), makeKeyPair()];
  const sealed = encryptFor(mine.publicKey, utf8("canary"));
  expect(decryptWith(mine.privateKey, sealed)).toEqual(utf8("canary"));
  expect(Buffer.from(sealed).includes("canary")).toBe(false);
  expect(() => decryptWith(other.privateKey, sealed)).toThrow(/another key/);
  expect(() => decryptWith(mine.privateKey, sealed.subarray(1))).toThrow(/another key/);
  expect(() => encryptFor("no key", utf8("canary"))).toThrow(/P-256/);
});
