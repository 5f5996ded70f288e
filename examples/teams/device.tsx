// What a person sees: her teams with their members and sightings, and the edits that nodes have refused.

import { useState } from "react";
import { keySegment } from "starlingdb/client";
import type { Offline } from "starlingdb/client/offline";
import { useEntries, useSync } from "starlingdb/client/offline/react";
import { TextForm } from "../text-form.tsx";
import type { Report, Teams } from "./records.ts";
import { Sighting } from "./sighting.tsx";

interface DeviceProps {
  readonly copy: Offline<Teams>;
  readonly person: string;
  readonly onSignOut: () => void;
}

export function Device({ copy, person, onSignOut }: DeviceProps) {
  const teams = useEntries(copy, "members/");
  const { status, unsent, refused } = useSync(copy);
  const [error, setError] = useState("");
  const report: Report = (edit) =>
    void edit.then(
      () => setError(""),
      ({ message }: Error) => setError(message),
    );
  const own = `members/${keySegment(person)}` as const;
  return (
    <>
      {teams.map(([key, members]) => (
        <Team key={key} {...{ copy, person, report }} team={key.slice("members/".length)} members={[...members]} />
      ))}
      {!teams.some(([key]) => key === own) && (
        <p className="row">
          <span>{teams.length > 0 ? "You can have a team of your own." : "Nobody has invited you yet."}</span>
          <button type="button" onClick={() => report(copy.at(own).edit((members) => members.add(person)))}>
            Found a team
          </button>
        </p>
      )}
      {refused.map((edit) => (
        <p key={`${edit.key} ${edit.at.getTime()}`} className="row notice refused">
          <span>{edit.detail}</span>
          <button type="button" onClick={() => report(edit.dismiss())}>
            OK
          </button>
        </p>
      ))}
      {error && <p className="row notice">{error}</p>}
      <p className="row sync">
        <span>
          {person} is {status === "live" ? "connected" : status}
          {unsent.length > 0 && `, and ${unsent.length === 1 ? "1 change waits" : `${unsent.length} changes wait`}`}
        </span>
        <button type="button" onClick={() => report(copy.remove().then(onSignOut))}>
          Sign out
        </button>
      </p>
    </>
  );
}

interface TeamProps extends Omit<DeviceProps, "onSignOut"> {
  readonly team: string;
  readonly members: readonly string[];
  readonly report: Report;
}

function Team({ copy, person, team, members, report }: TeamProps) {
  const sightings = useEntries(copy, `sightings/${team}/`, { orderBy: ({ species }) => species });
  const set = copy.at(`members/${team}`);
  const isFounder = team === keySegment(person);
  const add = (species: string): void =>
    report(
      copy.at(`sightings/${team}/${crypto.randomUUID()}`).edit((it) => {
        it.author.set(person);
        it.species.set(species);
      }),
    );
  return (
    <section className="team">
      <h3>The team of {decodeURIComponent(team)}</h3>
      <p className="row">
        <span>Members: {members.join(", ")}</span>
        {(isFounder ? members.filter((member) => member !== person) : []).map((member) => (
          <button key={member} type="button" onClick={() => report(set.edit((it) => it.remove(member)))}>
            Remove {member}
          </button>
        ))}
      </p>
      {isFounder && (
        <TextForm
          key={members.length}
          label="Name of a new member"
          value=""
          action="Invite"
          onText={(name) => report(set.edit((it) => it.add(name)))}
        />
      )}
      <ul>
        {sightings.map(([key]) => (
          <Sighting key={key} copy={copy} id={key} report={report} />
        ))}
      </ul>
      <TextForm key={`${sightings.length} birds`} label="A bird that you saw" value="" action="Add" onText={add} />
    </section>
  );
}
