import { fromBase64, fromHex, toBase64, toHex } from "../../../kernel/bytes.ts";

// Combines the CRCs of parts into the object's CRC without reading bytes: crc(A B) = crc(A) · x^(bits of B) + crc(B), mod the polynomial.

/** Reflected, so the highest bit stands for x^0. */
const POLYNOMIALS = { crc32: 0xedb88320n, crc32c: 0x82f63b78n, crc64nvme: 0x9a6c9329ac4bc9b5n } as const;
const PARTS_AT_ONCE = 50;

export function isCrc(name: string | undefined): name is keyof typeof POLYNOMIALS {
  return name !== undefined && Object.hasOwn(POLYNOMIALS, name);
}

/** Checksums are in base64. It yields where other work may run. */
export function* combiningCrcs(
  name: keyof typeof POLYNOMIALS,
  parts: readonly { readonly crc: string; readonly size: number }[],
): Generator<void, string> {
  const polynomial: bigint = POLYNOMIALS[name];
  const bits = polynomial.toString(2).length;
  const one = 1n << BigInt(bits - 1);
  const times = (a: bigint, b: bigint): bigint => {
    let product = 0n;
    for (let [bit, term] = [one, b]; bit > 0n; bit >>= 1n) {
      if (a & bit) product ^= term;
      term = term & 1n ? (term >> 1n) ^ polynomial : term >> 1n;
    }
    return product;
  };
  /** Index n has the factor for 2^n bytes. */
  const factors = [one >> 8n];
  let combined = 0n;
  for (const [at, { crc, size }] of parts.entries()) {
    if (at % PARTS_AT_ONCE === 0) yield;
    for (let [n, left] = [0, size]; left > 0; [n, left] = [n + 1, Math.floor(left / 2)]) {
      const factor = factors[n] as bigint;
      factors[n + 1] ??= times(factor, factor);
      if (left % 2 === 1) combined = times(combined, factor);
    }
    combined ^= BigInt.asUintN(bits, BigInt(`0x0${toHex(fromBase64(crc))}`));
  }
  return toBase64(fromHex(combined.toString(16).padStart(bits / 4, "0")));
}
