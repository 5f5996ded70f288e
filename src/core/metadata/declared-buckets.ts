import type { CommandOf } from "./commands.ts";
import { dropOf } from "./drops.ts";
import { presentSchema } from "./record-schemas.ts";
import { SETTING_COMMANDS } from "./setting-commands.ts";
import type { ControlState } from "./state.ts";

// Usually the first write creates a bucket. If its home doesn't exist yet, the bucket then lives in all regions. With
// `declaredBucketsOnly`, clients can write only to buckets that the configuration names.

const NO_SETTINGS = { type: null, requiresContext: false, quotaBytes: null, historyMs: null } as const;

const cachedNames = new WeakMap<ControlState, ReadonlySet<string>>();

/** True if the bucket was created, or has a schema or a policy. */
export function isDeclared(state: ControlState, bucket: string): boolean {
  if (state.buckets.has(bucket)) return true;
  const names = cachedNames.get(state) ?? bucketsWithParts(state);
  cachedNames.set(state, names);
  return names.has(bucket);
}

function bucketsWithParts({ schemas, policies }: ControlState): Set<string> {
  const parts = [
    ...[...schemas.values()].filter((schema) => presentSchema(schema)),
    ...[...policies.values()].filter(({ policy }) => policy !== null),
  ];
  return new Set(parts.map(({ bucket }) => bucket));
}

/** Creates the command's buckets in the same version, so that their writes are never refused. */
export function setDeclaredBucketsOnly(
  state: ControlState,
  command: CommandOf<"set-declared-buckets-only">,
  version: number,
): ControlState {
  let next = state;
  for (const bucket of command.create)
    if (!next.buckets.has(bucket) && !dropOf(next, bucket))
      next = SETTING_COMMANDS["set-bucket"](
        next,
        { ...command, kind: "set-bucket", bucket, settings: NO_SETTINGS },
        version,
      );
  const { declaredBucketsOnly = false, ...others } = next;
  if (declaredBucketsOnly === command.on) return next;
  return command.on ? { ...others, declaredBucketsOnly: true } : others;
}
