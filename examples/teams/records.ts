import type { KeysOf } from "starlingdb/app";
import type app from "./starling.config.ts";

export type Teams = KeysOf<typeof app.buckets.teams>;
export type SightingKey = `sightings/${string}`;

/** Shows the user why an edit failed. */
export type Report = (edit: Promise<void>) => void;
