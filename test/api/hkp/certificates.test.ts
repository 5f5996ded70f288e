import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { packetBytesOf, withArmor } from "../../../src/api/hkp/armor.ts";
import { CERTIFICATE_BYTES_MAX, type Certificate, encodeCertificate, union } from "../../../src/api/hkp/certificate.ts";
import { listingOf } from "../../../src/api/hkp/lookups.ts";
import { packetsOf } from "../../../src/api/hkp/packets.ts";
import { atOnce } from "../../../src/api/hkp/throttle.ts";
import { CHECKS_MAX } from "../../../src/api/hkp/validation.ts";
import { cryptography } from "../../sim/cryptography.ts";
import { field, Owner, packet, VERSION_6 } from "./owner.ts";
import { vetted } from "./vetted.ts";

const [ann, bob, laptop] = [new Owner("ann"), new Owner("bob"), new Owner("ann's laptop")];
const NAME = "Ann <ann@example.org>";
const bytesOf = (certificate: Certificate): Buffer => Buffer.from(atOnce(encodeCertificate(cryptography, certificate)));
const tagsOf = (certificate: Certificate): number[] => [...packetsOf(bytesOf(certificate))].map(({ tag }) => tag);
const junk = (n: number): Buffer[] => [field(100, Buffer.from(String(n)))];

describe("a certificate", () => {
  it("has the same bytes in whatever order and grouping its packets were uploaded and merged", async () => {
    const parts = [
      ann.revocation(),
      ann.name(NAME),
      ann.name(NAME, { open: junk(1) }),
      ann.name(NAME, { at: 5 }),
      ann.name("Ann <ann@work.example>"),
      ann.subkey(laptop),
      ann.subkey(laptop, null),
      ann.subkey(bob, Buffer.from("no signature")),
    ];
    const whole = bytesOf(await vetted(ann.certificate(...parts)));
    const uploads = fc.shuffledSubarray(parts, { minLength: parts.length });
    const sides = fc.array(fc.nat(2), { minLength: parts.length, maxLength: parts.length });
    const merges = fc.property(uploads, sides, async (inOrder, sideOf) => {
      const stored: Certificate[] = [new Map(), new Map(), new Map()];
      for (const [i, part] of inOrder.entries())
        stored[sideOf[i] ?? 0] = await vetted(ann.certificate(part), stored[sideOf[i] ?? 0]);
      expect(bytesOf(union(...stored))).toEqual(whole);
      expect(bytesOf(union(...stored.toReversed(), ...stored))).toEqual(whole);
    });
    await fc.assert(merges, { numRuns: 30 });
    expect(bytesOf(await vetted(whole))).toEqual(whole);
  });

  it("takes no name, subkey or revocation that another key signed, or that was signed for another place", async () => {
    const issuer = [field(33, Buffer.from(`04${ann.fingerprint}`, "hex"))];
    const forged = [
      packet(2, bob.sign(0x20, ann.hashed, { hashed: issuer })),
      packet(13, Buffer.from("Ann <bob@example.org>")),
      packet(2, ann.sign(0x13, ann.overName(NAME))),
      packet(2, bob.sign(0x13, ann.overName("Ann <bob@example.org>"), { hashed: issuer })),
      bob.subkey(laptop),
      ann.name("x".repeat(8_193)),
    ];
    expect(tagsOf(await vetted(ann.certificate(...forged, ann.name(NAME))))).toEqual([6, 13, 2]);
  });

  it("keeps a subkey's own signature if it holds, and no upload takes it away", async () => {
    const backed = await vetted(ann.certificate(ann.subkey(laptop)));
    const bare = await vetted(ann.certificate(ann.subkey(laptop, null)));
    expect(bytesOf(backed).length).toBeGreaterThan(bytesOf(bare).length);
    const wrong = ann.certificate(ann.subkey(laptop, laptop.sign(0x19, bob.hashed)));
    expect(bytesOf(await vetted(wrong))).toEqual(bytesOf(bare));
    for (const upload of [wrong, ann.certificate(ann.subkey(laptop, null))])
      expect(bytesOf(await vetted(upload, backed))).toEqual(bytesOf(backed));
  });

  it("shows a signature of another key while the newest approval lists it", async () => {
    const ofBob = bob.sign(0x10, ann.overName(NAME));
    const certified = ann.certificate(ann.name(NAME), packet(2, ofBob));
    const hasBob = (certificate: Certificate): boolean => bytesOf(certificate).includes(ofBob.subarray(-32));
    const unapproved = await vetted(certified);
    const approved = await vetted(certified, await vetted(ann.certificate(ann.approval(NAME, 10, ofBob)), unapproved));
    const withdrawn = await vetted(ann.certificate(ann.approval(NAME, 20)), approved);
    expect([unapproved, approved, withdrawn].map(hasBob)).toEqual([false, true, false]);
  });

  it(`is refused if it brings more than ${CHECKS_MAX} signatures to check`, async () => {
    const wrong = packet(2, ann.sign(0x13, bob.hashed));
    const upload = (count: number): Buffer =>
      ann.certificate(ann.name(NAME), ...Array(count).fill(wrong).map(numbered));
    const numbered = (body: Buffer, n: number): Buffer =>
      Buffer.from(body)
        .fill(n >> 8, 20, 21)
        .fill(n & 255, 21, 22);
    expect(tagsOf(await vetted(upload(CHECKS_MAX - 1)))).toEqual([6, 13, 2]);
    await expect(vetted(upload(CHECKS_MAX))).rejects.toThrow("at most 2000 new signatures");
  });

  it("shows its newest signatures and its revocation if a merge made it too large", async () => {
    const large = (at: number): Buffer => ann.name(NAME, { at, hashed: [field(100, Buffer.alloc(60_000, at))] });
    const half = (from: number): Promise<Certificate> =>
      vetted(ann.certificate(ann.revocation(), ...Array.from({ length: 12 }, (_, i) => large(from + i))));
    const bytes = bytesOf(union(await half(1), await half(13)));
    expect(bytes.length).toBeLessThanOrEqual(CERTIFICATE_BYTES_MAX);
    expect([1, 24].map((at) => bytes.includes(Buffer.alloc(60_000, at)))).toEqual([false, true]);
    expect(atOnce(listingOf(cryptography, [await vetted(bytes)], 0))).toMatch(/^pub:.*:r$/m);
  });

  it("of version 6 keeps all its packets", async () => {
    expect(bytesOf(await vetted(VERSION_6.bytes))).toEqual(VERSION_6.bytes);
  });
});

it("a listing escapes names, and says which keys and names have ended", async () => {
  const life = field(9, Buffer.from([0, 0, 0, 50]));
  const parts = [ann.revocation(), ann.name("A:nn 100%\nÄ", { hashed: [life] }), ann.name("old", { at: 9 }, 0x30)];
  const certificate = await vetted(ann.certificate(...parts));
  expect(atOnce(listingOf(cryptography, [certificate], 2e9)).split("\n")).toEqual([
    "info:1:1",
    `pub:${ann.fingerprint.toUpperCase()}:22:255:1600000000:1600000050:re`,
    "uid:A%3Ann 100%25%0A%C3%84:1600000000::",
    "uid:old:1600000009::r",
    "",
  ]);
});

describe("a file of certificates", () => {
  const bytes = ann.certificate(ann.name(NAME));
  const text = withArmor(bytes);
  it.each([
    ["binary", bytes],
    ["text from Windows, with a mark", Buffer.from(`\uFEFF${text.replaceAll("\n", "\r\n")}`)],
    ["UTF-16, as PowerShell writes it", Buffer.from(`\uFEFF${text}`, "utf16le")],
    [
      "a mail with a comment and no checksum",
      Buffer.from(`Hi!\n${text.replace("\n\n", "\nComment: x\n\n").replace(/\n=.*/, "").trim()}`),
    ],
  ])("may be %s", (_, file) => expect(Buffer.from(packetBytesOf(file))).toEqual(bytes));

  it.each([
    [text.slice(0, -40), "cut off"],
    ["<html>", "no line -----BEGIN"],
    [text.replaceAll("PUBLIC", "PRIVATE"), "a secret key"],
    [text.replace("\n\n", "\n\n!"), "not valid base64"],
  ])("is refused with its fault: %#", (file, why) => expect(() => packetBytesOf(Buffer.from(file))).toThrow(why));
});
