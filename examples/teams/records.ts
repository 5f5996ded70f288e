import type { Attachment, MapOf, Register, SetOf } from "starlingdb/client";

export type SightingKey = `sightings/${string}`;

/** A team has the name of its founder. */
export interface Teams {
  [members: `members/${string}`]: SetOf<string>;
  [sighting: SightingKey]: MapOf<{ author: Register<string>; species: Register<string>; photo: Attachment }>;
}

/** Tells the person why an edit was not taken. */
export type Report = (edit: Promise<void>) => void;
