import { type Json, ownField } from "../json.ts";
import { grouped, Name, sizeText, Value } from "../parts.tsx";
import { asBytes, asFile, fieldNamesOf } from "../record-fields.ts";

const CELL_CHARS = 120;
const MEMBER_CHARS = 30;
const MEMBERS_SHOWN = 3;

/** Shows a value briefly in a table's cell. The record's screen has the whole value. */
export function FieldValue({ value }: { value: Json | undefined }) {
  if (value === undefined)
    return (
      <span class="quiet" role="img" aria-label="absent" title="absent">
        –
      </span>
    );
  const count = membersOf(value);
  if (count === 0) return <Single value={value} cut={CELL_CHARS} />;
  const names = Array.isArray(value) ? undefined : fieldNamesOf(value);
  const shown = Array.from({ length: Math.min(count, MEMBERS_SHOWN) }, (_, at) => names?.[at] ?? at);
  return (
    <>
      {shown.map((place) => (
        <>
          <span class="chip">
            {typeof place === "string" && (
              <span class="quiet">
                <Name text={place} cut={MEMBER_CHARS} />:{" "}
              </span>
            )}
            <Member value={typeof place === "string" ? ownField(value, place) : (value as readonly Json[])[place]} />
          </span>{" "}
        </>
      ))}
      {count > MEMBERS_SHOWN && <span class="quiet">+{grouped(count - MEMBERS_SHOWN)}</span>}
    </>
  );
}

function membersOf(value: Json | undefined): number {
  return Array.isArray(value) ? value.length : fieldNamesOf(value).length;
}

function Member({ value }: { value: Json | undefined }) {
  if (membersOf(value) === 0) return <Single value={value} cut={MEMBER_CHARS} />;
  return <span class="value">{Array.isArray(value) ? "[…]" : "{…}"}</span>;
}

function Single({ value, cut }: { value: Json | undefined; cut: number }) {
  const file = asFile(value) ?? asBytes(value);
  if (file)
    return (
      <>
        <Name text={file.name || file.type} cut={MEMBER_CHARS} /> <span class="quiet">{sizeText(file.size)}</span>
      </>
    );
  if (value === null) return <em class="quiet">null</em>;
  return <Value value={value} cut={cut} isBrief />;
}
