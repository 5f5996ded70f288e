// Postgres' type `numeric` on the wire. SQLite computes it as a float, or as an integer where a float would lose digits.

/** Postgres, too, keeps so many digits when it makes a numeric of a float. */
const FLOAT_DIGITS = 15;
const NEGATIVE = 0x4000;

/** The digits of a finite number, without an exponent.
 *  @param scale how many stand after the point; as many as are needed if it isn't given */
export function numericText(value: number | bigint, scale: number | undefined): string {
  const [front = "", back = ""] = digitsOf(value, scale).split(".");
  const fraction = back.replace(/0+$/, "").padEnd(scale ?? 0, "0");
  return fraction === "" ? front : `${front}.${fraction}`;
}

function digitsOf(value: number | bigint, scale = Infinity): string {
  if (typeof value === "bigint" || Number.isSafeInteger(value)) return String(value);
  const rounded = scale <= FLOAT_DIGITS ? Number(value.toFixed(scale)) : value;
  const [mantissa = "", exponent] = Math.abs(rounded)
    .toExponential(FLOAT_DIGITS - 1)
    .split("e");
  return `${rounded < 0 ? "-" : ""}${withPoint(mantissa.replace(".", ""), Number(exponent) + 1)}`;
}

/** Puts the point after so many digits, with zeros where they don't reach it. */
function withPoint(digits: string, whole: number): string {
  if (whole <= 0) return `0.${"0".repeat(-whole)}${digits}`;
  return `${digits.slice(0, whole).padEnd(whole, "0")}.${digits.slice(whole)}`;
}

/** The binary format: the number of groups of four digits, the weight of the first group, the sign, the number of digits after the
 *  point, and the groups. */
export function numericBytes(text: string): Buffer {
  const [front = "", back = ""] = text.replace("-", "").split(".");
  const wholeGroups = Math.ceil(front.length / 4);
  const digits = front.padStart(4 * wholeGroups, "0") + back.padEnd(4 * Math.ceil(back.length / 4), "0");
  const all = (digits.match(/.{4}/g) ?? []).map(Number);
  const first = all.findIndex((group) => group > 0);
  const groups = first < 0 ? [] : all.slice(first, all.findLastIndex((group) => group > 0) + 1);
  const head = [groups.length, first < 0 ? 0 : wholeGroups - 1 - first, text.startsWith("-") ? NEGATIVE : 0];
  const words = [...head, back.length, ...groups];
  const bytes = Buffer.alloc(2 * words.length);
  for (const [i, word] of words.entries()) bytes.writeInt16BE(word, 2 * i);
  return bytes;
}

/** Reads the binary format. Null if it holds no number. */
export function numericFrom(bytes: Buffer): string | null {
  const [groups, weight, sign] = [bytes.readUInt16BE(0), bytes.readInt16BE(2), bytes.readUInt16BE(4)];
  if (sign > NEGATIVE || bytes.length < 8 + 2 * groups) return null;
  let digits = "";
  for (let i = 0; i < groups; i++) digits += String(bytes.readUInt16BE(8 + 2 * i)).padStart(4, "0");
  const [front = "", back = ""] = withPoint(digits, 4 * (weight + 1)).split(".");
  const rest = back.replace(/0+$/, "");
  return `${sign === 0 ? "" : "-"}${front.replace(/^0+/, "") || "0"}${rest === "" ? "" : `.${rest}`}`;
}
