// One sighting: its photo, its species, and the choice between two species.

import { useEffect, useState } from "react";
import type { AttachedFile, Offline } from "starlingdb/client/offline";
import { useOffline } from "starlingdb/client/offline/react";
import { TextForm } from "../text-form.tsx";
import type { Report, SightingKey, Teams } from "./records.ts";

interface SightingProps {
  readonly copy: Offline<Teams>;
  readonly id: SightingKey;
  readonly report: Report;
}

/** An edit must not bring back a sighting that its author has deleted meanwhile. */
const IF_PRESENT = { onlyIf: "present" } as const;

export function Sighting({ copy, id, report }: SightingProps) {
  const { value, siblings, isUnsent } = useOffline(copy, id);
  if (!value) return null;
  const record = copy.at(id);
  const name = (species: string): void => report(record.edit((it) => it.species.set(species), IF_PRESENT));
  const attach = (file?: File): void => file && report(record.edit((it) => it.photo.attach(file), IF_PRESENT));
  const others = siblings.filter(({ path }) => path[0] === "species");
  const choices = [{ value: value.species, ...others[0]?.shown }, ...others];
  return (
    <li className="sighting">
      <label className="photo">
        {value.photo ? <Photo copy={copy} id={id} file={value.photo} /> : "Add a photo"}
        <input type="file" accept="image/*" onChange={(event) => attach(event.currentTarget.files?.[0])} />
      </label>
      <div>
        <TextForm key={value.species} label="Species" value={value.species ?? ""} action="Save" onText={name} />
        <p className="row">
          <span>
            Seen by {value.author}
            {isUnsent && ", not sent yet"}
          </span>
          <button type="button" onClick={() => report(record.delete())}>
            Delete
          </button>
        </p>
      </div>
      {others.length > 0 && (
        <p className="row notice conflict">
          <span>Two of you named this bird. Who is right?</span>
          {choices.map(({ value: species, by, at }) => (
            <button key={`${by} ${species}`} type="button" onClick={() => name(String(species))}>
              {String(species)}, says {by?.replace(/^[^:]*:/, "")} at {at?.toLocaleTimeString()}
            </button>
          ))}
        </p>
      )}
    </li>
  );
}

function Photo({ copy, id, file }: Omit<SightingProps, "report"> & { readonly file: AttachedFile }) {
  const [shown, show] = useState<{ readonly $file: string; readonly url: string }>();
  const { status } = copy;
  const isShown = shown?.$file === file.$file;
  // A download that has failed is tried again when the connection changes.
  useEffect(() => {
    if (isShown || status === "closed") return;
    const end = new AbortController();
    copy
      .at(id)
      .download(file, { signal: end.signal })
      .then((response) => response.blob())
      .then((blob) => show({ $file: file.$file, url: URL.createObjectURL(blob) }))
      .catch(() => {});
    return () => end.abort();
  }, [copy, id, file, isShown, status]);
  useEffect(() => () => shown && URL.revokeObjectURL(shown.url), [shown]);
  return isShown ? <img src={shown.url} alt={file.name ?? ""} /> : <span>{file.name}</span>;
}
