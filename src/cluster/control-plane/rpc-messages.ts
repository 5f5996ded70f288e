import { z } from "zod";
import type { Result } from "../../core/metadata/apply.ts";
import { REFUSALS, type Slug } from "../../core/metadata/refusals.ts";
import { count } from "../../core/metadata/schemas.ts";
import { InputError } from "../../kernel/assert.ts";
import { utf8 } from "../../kernel/bytes.ts";

// The messages of the control plane's RPC, which nodes send each other on `control` links, beside Raft's own messages. The called node
// has checked that the caller knows the cluster's salt.

/** `state`: the called node's newest state. `read`: a state that is at least as new as any that was acknowledged. `propose`: a forwarded
 *  command. `found`: may the caller bootstrap the cluster? `let-go`: has the Raft group removed the caller? */
export const OPS = ["state", "read", "propose", "found", "let-go"] as const;
export type Op = (typeof OPS)[number];

export function parseOp(op: string): Op {
  const known = OPS.find((candidate) => candidate === op);
  if (known === undefined) throw new InputError("unknown-op", `unknown request: ${op.slice(0, 32)}`);
  return known;
}

/** Body of `state` and `read`: the version that the caller has; 0 if none. The response includes the versions after it. */
export function encodeSeen(version: number): Uint8Array {
  return utf8(String(version));
}

export function decodeSeen(bytes: Uint8Array): number {
  return checked(count, parsed(bytes));
}

const letGoResponse = z.enum(["yes", "no"]);

/** Response to `let-go`. */
export function encodeLetGoAnswer(isLetGo: boolean): Uint8Array {
  return utf8(isLetGo ? "yes" : "no");
}

export function decodeLetGoAnswer(bytes: Uint8Array): boolean {
  return checked(letGoResponse, text(bytes)) === "yes";
}

/** Response to `found`. `state`: a cluster exists already, so wait for its state. `other`: another node was already allowed to
 *  bootstrap. */
export type FoundAnswer = "yes" | "state" | "other";

const foundResponse = z.enum(["yes", "state", "other"]);

export function encodeFoundAnswer(response: FoundAnswer): Uint8Array {
  return utf8(response);
}

export function decodeFoundAnswer(bytes: Uint8Array): FoundAnswer {
  return checked(foundResponse, text(bytes));
}

const resultSchema = z.discriminatedUnion("ok", [
  z.strictObject({ ok: z.literal(true), version: z.int().min(0) }),
  z.strictObject({
    ok: z.literal(false),
    slug: z.enum(Object.keys(REFUSALS) as Slug[]),
    status: z.int().min(400).max(599),
    message: z.string().max(2_048),
  }),
]);

/** Response to `propose`: the command's result, why nothing has happened, or why the outcome is unknown. */
const outcomeSchema = z.discriminatedUnion("kind", [
  z.strictObject({ kind: z.literal("applied"), result: resultSchema }),
  z.strictObject({
    kind: z.literal("refused"),
    slug: z.string().max(64),
    message: z.string().max(2_048),
    retryAfterMs: z.number().min(0).nullable(),
  }),
  z.strictObject({ kind: z.literal("unknown"), message: z.string().max(2_048) }),
]);
export type ProposeOutcome =
  | { readonly kind: "applied"; readonly result: Result }
  | {
      readonly kind: "refused";
      readonly slug: string;
      readonly message: string;
      readonly retryAfterMs: number | null;
    }
  | { readonly kind: "unknown"; readonly message: string };

export function encodeOutcome(outcome: ProposeOutcome): Uint8Array {
  return utf8(JSON.stringify(outcome));
}

export function decodeOutcome(bytes: Uint8Array): ProposeOutcome {
  return checked(outcomeSchema, parsed(bytes));
}

function text(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}

function parsed(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(text(bytes));
  } catch {
    throw malformed(); // no node of this release writes such bytes
  }
}

function checked<T>(schema: z.ZodType<T>, value: unknown): T {
  const result = schema.safeParse(value);
  if (!result.success) throw malformed();
  return result.data;
}

function malformed(): InputError {
  return new InputError("bad-answer", "the control plane message is malformed");
}
