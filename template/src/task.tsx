import { useState } from "react";
import { useOffline } from "starlingdb/client/offline/react";
import type { Store } from "./store.ts";

interface TaskProps {
  id: `task/${string}`;
  store: Store;
  attempt: (edit: Promise<unknown>) => void;
}

export function Task({ id, store, attempt }: TaskProps) {
  const { value: task, siblings, isUnsent } = useOffline(store, id);
  if (!task) return null;
  const record = store.at(id);

  const textField = (field: "title" | "assignee") => (
    <TextField
      label={field}
      value={task[field] ?? ""}
      conflicts={siblings.filter(({ path }) => path[0] === field).map(({ value }) => String(value))}
      save={(text) => attempt(record.edit((it) => it[field].set(text)))}
    />
  );

  return (
    <li className={isUnsent ? "unsent" : undefined}>
      <input
        type="checkbox"
        aria-label="done"
        checked={task.done}
        onChange={() => attempt(record.edit((it) => (task.done ? it.done.disable() : it.done.enable())))}
      />
      {textField("title")}
      {textField("assignee")}
      <button type="button" onClick={() => attempt(record.delete())}>
        Delete
      </button>
    </li>
  );
}

interface TextFieldProps {
  label: string;
  value: string;
  /** The values that others wrote concurrently with `value`. Saving any value resolves the conflict. */
  conflicts: string[];
  save: (text: string) => void;
}

/** Saves when the user presses Enter or leaves the field. */
function TextField({ label, value, conflicts, save }: TextFieldProps) {
  const [draft, setDraft] = useState<string>();
  const choices = [...new Set([value, ...conflicts])];
  return (
    <div className={label}>
      <input
        aria-label={label}
        placeholder={label}
        value={draft ?? value}
        onChange={(event) => setDraft(event.target.value)}
        onKeyDown={(event) => event.key === "Enter" && event.currentTarget.blur()}
        onBlur={() => {
          if (draft !== undefined && draft !== value) save(draft);
          setDraft(undefined);
        }}
      />
      {choices.length > 1 && (
        <p className="conflict">
          Conflict. Keep:
          {choices.map((text) => (
            <button type="button" key={text} onClick={() => save(text)}>
              {text || "(empty)"}
            </button>
          ))}
        </p>
      )}
    </div>
  );
}
