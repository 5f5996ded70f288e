import type { Row } from "../../../crdt/index.ts";
import { startsWith } from "../../../crdt/index.ts";
import type { Policies, Policy } from "../../core/conflicts/policy.ts";
import { project } from "../../core/conflicts/projection.ts";
import type { Effect } from "../../core/metadata/field-rules.ts";
import { InputError, present } from "../../kernel/assert.ts";
import type { ClientWrite, Judge, WriteEffect } from "../../replica/api.ts";
import { stepsCounted } from "../../runtime/async/counted-work.ts";
import type { Principal, WriteRule } from "../../security/auth/principal.ts";
import type { RowKey } from "../../storage/store.ts";
import type { DatabaseDeps } from "../deps.ts";
import { STEPS_MAX } from "../schemas/budget.ts";
import type { MayLack } from "../schemas/record-check.ts";
import { type Validator, validatorOf } from "../schemas/validator.ts";
import type { ReadMembers } from "./field-values.ts";
import { partialDelete, whyNotChanged, whyNotDeleted, whyNotLeft, whyNotSplit } from "./fields.ts";
import { mayLackAfter } from "./incomplete-maps.ts";
import { outcomesOf } from "./outcomes.ts";

// The single validation of client writes: the verbs of the caller's rules, their conditions on fields, and the schema. Only the node that
// accepts the write runs it. Merging never refuses (I3).

/** Undefined if the caller may write anything at this key, and no schema applies. The caller has passed `mustRecord`.
 *  @param purpose `resolve` for a write that resolves a conflict, or undoes a resolution. Such a write and an import repeat
 *  stored values, so their nested maps may be incomplete (incomplete-maps.ts). */
export function judgeOf(
  local: Pick<DatabaseDeps, "plane"> & { readonly policies: Policies },
  caller: Principal,
  key: RowKey,
  purpose: "write" | "import" | "resolve" = "write",
): Judge | undefined {
  const rules = caller.writeRules(purpose === "resolve" ? purpose : "write", key.bucket, key.key);
  const validate = validatorOf(local.plane.state, key);
  if (!rules && !validate) return undefined;
  return new RecordJudge(caller, rules, validate, local.policies.of(key.bucket, key.key), purpose !== "write");
}

/** The member to spread into a write request so that the request is validated. */
export function judgedBy(judge: Judge | undefined): Pick<ClientWrite, "judge"> {
  return judge ? { judge } : {};
}

class RecordJudge implements Judge {
  readonly asksWhatGoes: boolean;
  readonly #caller: Principal;
  readonly #rules: readonly WriteRule[] | null;
  readonly #validate: Validator | undefined;
  readonly #policy: Policy;
  readonly #repeatsValues: boolean;

  constructor(
    caller: Principal,
    rules: readonly WriteRule[] | null,
    validate: Validator | undefined,
    policy: Policy,
    repeatsValues: boolean,
  ) {
    this.asksWhatGoes = rules !== null;
    this.#caller = caller;
    this.#rules = rules;
    this.#validate = validate;
    this.#policy = policy;
    this.#repeatsValues = repeatsValues;
  }

  check(request: Pick<ClientWrite, "bucket" | "ops" | "offline">, effect: WriteEffect): void {
    const { bucket, ops } = request;
    const { before, after, overBudget } = effect;
    // This includes deletes: a delete that passed would be undone by the retry of an earlier write to its key.
    if (overBudget && this.#validate) throw overBudget;
    // A delete is still checked as a delete if it leaves values that its writer has not seen.
    const isDelete = ops.length > 0 && ops.every((op) => "removeAll" in op && op.path.length === 0);
    if (isDelete || after.cells.size === 0) {
      if (isDelete || before.cells.size > 0) this.#mustDelete(bucket, before);
      if (after.cells.size > 0) this.#mustLeaveValid(bucket, effect);
      return;
    }
    let cached: readonly Row[] | undefined;
    const outcomes = (): readonly Row[] => {
      cached ??= outcomesOf(before, after);
      return cached;
    };
    if (this.#rules) {
      const read: ReadMembers = new Map();
      const verb = before.cells.size === 0 ? "create" : "update";
      this.#must(verb, bucket, (rule) => whyNotChanged(rule, before, outcomes, read));
      if (effect.endsSooner) this.#mustDelete(bucket, verb === "create" ? after : before, FOR_EXPIRY);
    }
    if (this.#validate && after !== before) {
      const mayLack = this.#repeatsValues ? undefined : mayLackAfter(request, effect, this.#policy);
      this.#mustBeValid(this.#validate, effect, outcomes(), mayLack);
    }
    if (effect.lasting) this.#mustLeaveValid(bucket, { before, after: effect.lasting });
  }

  /** A tombstone counts as a removal of whatever may be at its path, so no condition on a field may concern that path. The
   *  tombstone of a delete may name only some of the record's values, so the conditions for updates concern it, too. */
  mayRemoveUnseen(path: readonly string[]): boolean {
    const isAlong = (field: readonly string[]): boolean => startsWith(field, path) || startsWith(path, field);
    const allows = ({ fields }: WriteRule): boolean => !fields.some(({ field }) => isAlong(field.split(".")));
    if (!this.#rules) return true;
    const updates = this.#rulesFor("update");
    if (path.length > 0) return updates.some(allows);
    return this.#rulesFor("delete").some(allows) && (updates.length === 0 || updates.some(allows));
  }

  #rulesFor(verb: Effect): readonly WriteRule[] {
    return this.#rules?.filter((rule) => rule.verb === verb || rule.verb === "write") ?? [];
  }

  #mustDelete(bucket: string, row: Row, why?: string): void {
    if (!this.#rules) return;
    const read: ReadMembers = new Map();
    this.#must("delete", bucket, ({ fields }) => whyNotDeleted(fields, row, read), why);
  }

  /** What a delete or a TTL leaves must be a valid record. The writer can still reread and retry, whereas a merge can't refuse. */
  #mustLeaveValid(bucket: string, { before, after }: Pick<WriteEffect, "before" | "after">): void {
    const read: ReadMembers = new Map();
    // A delete may cancel a part of a counter and remove no cell.
    if (this.#rulesFor("update").length > 0)
      this.#must("update", bucket, ({ fields }) => whyNotSplit(fields, before, after, read));
    if ([...before.cells.keys()].every((dot) => after.cells.has(dot))) return;
    // A rule that doesn't allow the delete must neither excuse it nor give the reason.
    const rules = this.#rules?.filter(({ fields }) => !whyNotDeleted(fields, before, read));
    if (rules) this.#must("delete", bucket, ({ fields }) => whyNotLeft(fields, before, after, read), "", rules);
    const refusal = refusalIn(() => this.#validate?.(present(project(after, this.#policy), "the row has values")));
    if (refusal) throw partialDelete(`they would be invalid, because ${refusal.message}`);
  }

  /** Rights add up: one rule that allows the entire write is enough. Otherwise the first rule's refusal is thrown. */
  #must(
    verb: Effect,
    bucket: string,
    refusalOf: (rule: WriteRule) => Error | null,
    why = "",
    rules = this.#rules,
  ): void {
    let first: Error | undefined;
    for (const rule of rules ?? []) {
      if (rule.verb !== verb && rule.verb !== "write") continue;
      const refusal = refusalOf(rule);
      if (!refusal) return;
      first ??= refusal;
    }
    throw first ?? this.#caller.lacks(verb, `this key of bucket ${bucket}${why}`, bucket);
  }

  #mustBeValid(validate: Validator, { before, after }: WriteEffect, outcomes: readonly Row[], mayLack?: MayLack): void {
    const isNew = before.cells.size === 0;
    const check = (row: Row, excuse?: MayLack): void =>
      validate(present(project(row, this.#policy), "the row has values"), isNew, excuse);
    const start = stepsCounted();
    for (const row of outcomes) {
      if (stepsCounted() - start > STEPS_MAX)
        throw new InputError("too-costly", `the record's concurrent values take more than ${STEPS_MAX} steps to check`);
      check(row, mayLack);
    }
    if (outcomes[0] === after) return;
    // Siblings stay, and a policy may merge them with the new values. The write is not refused if the record was already invalid.
    const refusal = refusalIn(() => check(after));
    if (refusal && !refusalIn(() => check(before))) throw refusal;
  }
}

const FOR_EXPIRY = ", which it needs to give a record an expiry time, or an earlier one";

function refusalIn(check: () => void): InputError | null {
  try {
    check();
    return null;
  } catch (error) {
    if (error instanceof InputError) return error;
    throw error;
  }
}
