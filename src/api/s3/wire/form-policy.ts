import { z } from "zod";
import { InputError } from "../../../kernel/assert.ts";
import { fromBase64, fromUtf8 } from "../../../kernel/bytes.ts";
import { s3Error } from "./errors.ts";

// Checks the fields of a browser's upload form against the form's signed POST policy.

const count = z.union([
  z.int().min(0),
  z
    .string()
    .regex(/^\d{1,15}$/)
    .transform(Number),
]);
const policySchema = z.object({
  expiration: z.iso.datetime({ offset: true }),
  conditions: z
    .array(
      z.union([
        z.tuple([z.literal("content-length-range"), count, count]),
        z.tuple([z.string().regex(/^(?:eq|starts-with)$/i), z.string().startsWith("$"), z.string()]),
        z.record(z.string(), z.string()).refine((exact) => Object.keys(exact).length > 0),
      ]),
    )
    .min(1),
});

/** The fields that a policy need not name. A checksum can only make an upload fail. */
const EXEMPT_FIELD = /^(?:policy|signature|awsaccesskeyid|x-amz-signature|x-amz-checksum-(?:crc|sha)\w+|x-ignore-.*)$/;

export interface Sizes {
  readonly leastBytes: number;
  readonly mostBytes: number;
}

function policyIn(encoded: string): z.infer<typeof policySchema> {
  try {
    return policySchema.parse(JSON.parse(fromUtf8(fromBase64(encoded))));
  } catch (error) {
    if (!(error instanceof SyntaxError || error instanceof InputError || error instanceof z.ZodError)) throw error;
    throw s3Error(
      "InvalidPolicyDocument",
      "a policy must be JSON in base64, with an `expiration` and a list of `conditions`",
    );
  }
}

/** Throws 403 unless the policy allows each field of a form. Returns the sizes that it allows for the file. */
export function checkPolicy(encoded: string, fields: ReadonlyMap<string, string>, nowMs: number): Sizes {
  const { expiration, conditions } = policyIn(encoded);
  if (nowMs > Date.parse(expiration)) throw denied("it has expired");
  let [leastBytes, mostBytes] = [0, Number.POSITIVE_INFINITY];
  const covered = new Set<string>();
  const check = (field: string, expected: string, isPrefix: boolean): void => {
    const value = fields.get(field.toLowerCase()) ?? "";
    covered.add(field.toLowerCase());
    // Browsers take the last of several types.
    const values = isPrefix && field.toLowerCase() === "content-type" ? value.split(/, */) : [value];
    if (!values.every((candidate) => (isPrefix ? candidate.startsWith(expected) : candidate === expected)))
      throw denied(`it requires a different value for ${field}`);
  };
  for (const condition of conditions) {
    if (!Array.isArray(condition)) for (const [field, value] of Object.entries(condition)) check(field, value, false);
    else if (typeof condition[1] === "string")
      check(condition[1].slice(1), String(condition[2]), condition[0].toLowerCase() !== "eq");
    else [leastBytes, mostBytes] = [Math.max(leastBytes, condition[1]), Math.min(mostBytes, Number(condition[2]))];
  }
  const uncovered = [...fields.keys()].find((field) => !covered.has(field) && !EXEMPT_FIELD.test(field));
  if (uncovered !== undefined) throw denied(`it has no condition for ${uncovered}`);
  return { leastBytes, mostBytes };
}

function denied(reason: string): Error {
  return s3Error("AccessDenied", `the form's policy doesn't allow this upload: ${reason}`);
}
