import { Choice, Field } from "../parts.tsx";

/** A field's name, and the name of its policy. */
export type FieldPolicy = readonly [field: string, show: string];

interface Props {
  readonly fields: readonly FieldPolicy[];
  /** The policies that a field can have, each with its description. */
  readonly options: readonly (readonly [string, string])[];
  readonly change: (fields: readonly FieldPolicy[]) => void;
}

/** The part of the policy form that names fields. */
export function FieldPolicies({ fields, options, change }: Props) {
  return (
    <>
      {fields.map(([field, show], at) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: a row's name changes while the user types it
        <div class="row" key={at}>
          <Field label="Field" value={field} onInput={(text) => change(fields.with(at, [text, show]))} />
          <Choice
            label="Resolved with"
            value={show}
            onInput={(name) => change(fields.with(at, [field, name]))}
            options={options}
          />
          <button type="button" onClick={() => change(fields.toSpliced(at, 1))}>
            Remove
          </button>
        </div>
      ))}
      <div class="row">
        <button type="button" onClick={() => change([...fields, ["", "max"]])}>
          Add a field
        </button>
        <span class="quiet">
          A field of a map can have its own policy, which always resolves the field's conflicts.
        </span>
      </div>
    </>
  );
}

/** Names the policies of a record's fields, after the name of its own policy. */
export function FieldNames({ fields = {} }: { fields?: Readonly<Record<string, string>> | undefined }) {
  const named = Object.entries(fields).map(([field, show]) => `${show} for ${field}`);
  return named.length === 0 ? null : <bdi> ({named.join(", ")})</bdi>;
}
