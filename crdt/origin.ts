import { InputError } from "../src/core/kernel/assert.ts";
import type { Reader, Writer } from "../src/core/kernel/bytes.ts";
import { parseActorId } from "../src/core/kernel/ids.ts";
import type { Dot } from "./dot.ts";
import type { Hlc } from "./hlc.ts";
import { isHlc } from "./hlc.ts";

// The provenance of a value that was written again, so that last writer wins still goes by the original write.

/** The value that a register repeats because a policy settled a conflict. The repeated value counts as written where and when the
 *  original was. So values that arrive later don't lose against a value that nobody wrote again. */
export interface Origin {
  readonly dot: Dot;
  readonly hlc: Hlc;
  readonly suspect: boolean;
}

export function writeOrigin(out: Writer, { dot, hlc, suspect }: Origin): void {
  out.text(dot.actor).uint(dot.seq).uint(hlc.ms).uint(hlc.counter);
  out.u8(suspect ? 1 : 0);
}

export function readOrigin(input: Reader): Origin {
  const dot = { actor: parseActorId(input.text()), seq: input.uint() };
  const hlc = { ms: input.uint(), counter: input.uint() };
  const suspect = input.u8();
  if (dot.seq < 1 || !isHlc(hlc) || suspect > 1) throw new InputError("bad-encoding", "malformed origin of a value");
  return { dot, hlc, suspect: suspect === 1 };
}
