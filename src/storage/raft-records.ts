import {
  malformed,
  readFlag,
  readId,
  readPayload,
  readSnapshot,
  writeFlag,
  writePayload,
  writeSnapshot,
} from "../core/raft/codec.ts";
import type { HardState, Saved } from "../core/raft/core.ts";
import type { Entry, Snapshot } from "../core/raft/log.ts";
import { assert, InputError } from "../kernel/assert.ts";
import { Reader, Writer } from "../kernel/bytes.ts";
import { CHECKSUM_BYTES, checksum, verifiedBody } from "./checksum.ts";
import type { RaftIdentity, RaftLoad, RaftSave } from "./raft-store.ts";

// Encodes a Raft member's durable state as records, for every store: one state record, at most one snapshot, and one record per entry.
// Each record has a CRC over its body and position. The state record says which other records must exist, so a lost record is noticed.

const VERSION = 2;
const INSTANCE = /^[0-9a-f]{32}$/;

export interface RaftState {
  readonly identity: RaftIdentity;
  readonly life: number;
  /** The number of writes so far: each one adds 1. */
  readonly generation: number;
  readonly hardState: HardState;
  /** The index of the snapshot's last entry; 0 without a snapshot. */
  readonly snapshotIndex: number;
  readonly snapshotTerm: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** Why this log must not be used any more; null if it may be used. */
  readonly givenUp: string | null;
}

export interface RaftRecords {
  readonly state: Uint8Array | null;
  readonly snapshot: Uint8Array | null;
  /** Sorted by index. */
  readonly entries: readonly (readonly [index: number, checksummed: Uint8Array])[];
}

function withChecksum(name: string, position: number, body: Uint8Array): Uint8Array {
  const checksummed = new Uint8Array(CHECKSUM_BYTES + body.length);
  new DataView(checksummed.buffer).setUint32(0, checksum([name, position], body), true);
  checksummed.set(body, CHECKSUM_BYTES);
  return checksummed;
}

export function encodeStateRecord({
  identity,
  life,
  generation,
  hardState,
  givenUp,
  ...bounds
}: RaftState): Uint8Array {
  const { cluster, node, instance } = identity;
  const writer = new Writer().u8(VERSION).text(cluster).text(node).text(instance).uint(life).uint(generation);
  writer.uint(hardState.term).uint(hardState.committed);
  writeFlag(writer, hardState.vote !== null);
  if (hardState.vote !== null) writer.text(hardState.vote);
  writer.uint(bounds.snapshotIndex).uint(bounds.snapshotTerm).uint(bounds.lastIndex).uint(bounds.lastTerm);
  writeFlag(writer, givenUp !== null);
  if (givenUp !== null) writer.text(givenUp);
  return withChecksum("state", 0, writer.finish());
}

function readState(reader: Reader): RaftState {
  if (reader.u8() !== VERSION) throw malformed("another version's state: run the version of Starling that wrote it");
  const identity = { cluster: reader.text(), node: reader.text(), instance: reader.text() };
  if (!INSTANCE.test(identity.instance)) throw malformed("the instance of a log");
  const [life, generation, term, committed] = [reader.uint(), reader.uint(), reader.uint(), reader.uint()];
  const vote = readFlag(reader) ? readId(reader) : null;
  const [snapshotIndex, snapshotTerm, lastIndex, lastTerm] = [
    reader.uint(),
    reader.uint(),
    reader.uint(),
    reader.uint(),
  ];
  const hardState = { term, vote, committed };
  const givenUp = readFlag(reader) ? reader.text() : null;
  return { identity, life, generation, hardState, snapshotIndex, snapshotTerm, lastIndex, lastTerm, givenUp };
}

export function encodeSnapshotRecord(snapshot: Snapshot): Uint8Array {
  const writer = new Writer();
  writeSnapshot(writer, snapshot);
  return withChecksum("snapshot", 0, writer.finish());
}

export function encodeEntryRecord({ index, term, payload }: Entry): Uint8Array {
  const writer = new Writer().uint(term);
  writePayload(writer, payload);
  return withChecksum("entry", index, writer.finish());
}

/** The first state of a new log. Throws InputError if the identity's instance is malformed.
 *  @param generation the generation of the last write to the log that this one replaces; 0 if there was no log */
export function firstState(identity: RaftIdentity, saved: Saved, generation: number): RaftState {
  if (!INSTANCE.test(identity.instance))
    throw new InputError("bad-instance", "a Raft log's instance has 32 lower-case hex digits: draw them at random");
  const hardState = { term: 0, vote: null, committed: 0 };
  const emptyBounds = { snapshotIndex: 0, snapshotTerm: 0, lastIndex: 0, lastTerm: 0 };
  return afterSave({ identity, life: 0, generation, hardState, ...emptyBounds, givenUp: null }, saved);
}

/** The state record after a save. Throws InternalError if the save is inconsistent with the stored log. */
export function afterSave(previous: RaftState, { hardState, snapshot, entries }: RaftSave): RaftState {
  let state: RaftState = { ...previous, generation: previous.generation + 1 };
  if (snapshot) {
    const { index, term } = snapshot;
    assert(index > 0, "a snapshot covers at least one entry");
    state = { ...state, snapshotIndex: index, snapshotTerm: term, lastIndex: index, lastTerm: term };
  }
  const [first, last] = [entries[0], entries.at(-1)];
  if (first && last) {
    assert(first.index > state.snapshotIndex && first.index <= state.lastIndex + 1, "a log has no gaps");
    assert(
      entries.every(({ index }, i) => index === first.index + i),
      "entries have consecutive indexes",
    );
    state = { ...state, lastIndex: last.index, lastTerm: last.term };
  }
  state = { ...state, hardState: hardState ?? state.hardState };
  return withCommitted(state, state.snapshotIndex);
}

export function afterGivingUp(previous: RaftState, reason: string): RaftState {
  return { ...previous, generation: previous.generation + 1, givenUp: reason };
}

export function afterCompact(previous: RaftState, { index, term }: Snapshot): RaftState {
  assert(index >= previous.snapshotIndex && index <= previous.lastIndex, "only what is on disk can be compacted");
  const state = { ...previous, generation: previous.generation + 1, snapshotIndex: index, snapshotTerm: term };
  return withCommitted(state, index);
}

/** Everything in a snapshot is committed, even if the commit index hasn't been saved yet. */
function withCommitted(state: RaftState, index: number): RaftState {
  const committed = Math.max(state.hardState.committed, index);
  assert(committed <= state.lastIndex, "only what is on disk is known to be committed");
  return { ...state, hardState: { ...state.hardState, committed } };
}

/** Decodes and verifies the records. Returns the complete log, or the reason why it is damaged. `life` already counts this load. */
export function readRecords(records: RaftRecords): { readonly load: RaftLoad; readonly state: RaftState | null } {
  try {
    const { state, saved } = readCompleteLog(records);
    const { identity, life } = state;
    return { load: { kind: "whole", identity, life: life + 1, saved }, state };
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    return { load: { kind: "damaged", reason: error.message }, state: null };
  }
}

/** The generation (number of writes) in a state record. Throws InputError if the record is damaged. */
export function generationOf(stateRecord: Uint8Array): number {
  return verified("state", 0, stateRecord, "the state record", readState).generation;
}

function readCompleteLog(records: RaftRecords): { readonly state: RaftState; readonly saved: Saved } {
  if (!records.state) throw damaged("its state record is missing");
  const state = verified("state", 0, records.state, "the state record", readState);
  const { hardState, snapshotIndex, snapshotTerm, lastIndex, lastTerm } = state;
  if (state.givenUp !== null) throw damaged(`it was given up: ${state.givenUp}`);
  const snapshot = records.snapshot && verified("snapshot", 0, records.snapshot, "the snapshot", readSnapshot);
  if ((snapshot?.index ?? 0) !== snapshotIndex || (snapshot?.term ?? 0) !== snapshotTerm)
    throw damaged(`its snapshot is not the one after entry ${snapshotIndex} that was saved`);
  const entries = records.entries.map(([index, checksummed], i): Entry => {
    const expected = snapshotIndex + 1 + i;
    if (index !== expected) throw damaged(`entry ${expected} of its log is missing`);
    return verified("entry", index, checksummed, `entry ${index} of its log`, (reader) => {
      const term = reader.uint();
      return { index, term, payload: readPayload(reader) };
    });
  });
  const endIndex = snapshotIndex + entries.length;
  if (endIndex !== lastIndex)
    throw damaged(`its log ends at entry ${endIndex}, but was saved up to entry ${lastIndex}`);
  if ((entries.at(-1)?.term ?? snapshotTerm) !== lastTerm)
    throw damaged("the last entry of its log is not the one that was saved");
  if (hardState.committed < snapshotIndex || hardState.committed > lastIndex)
    throw damaged("its log ends before what was committed");
  return { state, saved: { hardState, snapshot, entries } };
}

function verified<T>(
  name: string,
  position: number,
  checksummed: Uint8Array,
  what: string,
  read: (reader: Reader) => T,
): T {
  const body = verifiedBody(checksummed, [name, position]);
  if (!body) throw damaged(`the checksum of ${what} does not match`);
  const reader = new Reader(body);
  const value = read(reader);
  reader.end();
  return value;
}

function damaged(reason: string): InputError {
  return new InputError("damaged", reason);
}
