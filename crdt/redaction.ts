import { EMPTY_BYTES } from "../src/kernel/bytes.ts";
import type { Content } from "./content.ts";
import type { Part } from "./document-part.ts";
import type { Entry } from "./entry.ts";
import { isPresent } from "./hidden-cells.ts";
import { type Stamp, withExpiries, withIncarnations } from "./hlc.ts";
import type { Cell, Row } from "./row.ts";
import { EMPTY_TOMBSTONE } from "./tombstone.ts";

// Redaction for crypto-shredding. Erases values and their authors, and keeps only the dots and the expiry of records.
// So replicas still agree on what exists, what was removed and when records expire. Digests cover only dots and stay
// the same.

const NOTHING: Content = { kind: "register", contentType: "application/octet-stream", bytes: EMPTY_BYTES };

function withoutValue(content: Content): Content {
  if (content.kind === "tombstone") return EMPTY_TOMBSTONE;
  return content.kind === "expiry" ? content : NOTHING;
}

function withoutWriter({ hlc, suspect, incarnations, lifetimes, expiries }: Stamp): Stamp {
  const stamp = { hlc, suspect, author: "" };
  return withExpiries(incarnations ? withIncarnations(stamp, incarnations) : stamp, lifetimes, expiries);
}

export function remainsOfRow(row: Row): Row {
  const { cells, stubs } = row;
  // A deleted record must stay deleted when its tombstones no longer name the values that they hide.
  const isDeleted = !isPresent(row);
  const redact = ({ dot, content, stamp }: Cell): Cell => {
    const left = isDeleted && content.kind !== "expiry" ? EMPTY_TOMBSTONE : withoutValue(content);
    return { dot, path: [], content: left, stamp: withoutWriter(stamp) };
  };
  return { cells: new Map([...cells].map(([key, cell]) => [key, redact(cell)])), stubs };
}

export function remainsOfEntry({ request: _, requestId: __, alike: ___, ...entry }: Entry): Entry {
  const adds = entry.adds.map(({ content }) => ({ path: [], content: withoutValue(content) }));
  return { ...entry, adds, stamp: withoutWriter(entry.stamp) };
}

export function remainsOfPart(part: Part): Part {
  return { ...part, update: EMPTY_BYTES, stamp: withoutWriter(part.stamp) };
}
