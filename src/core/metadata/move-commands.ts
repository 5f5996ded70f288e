import type { CommandOf } from "./commands.ts";
import { mustNotBeDropping } from "./drop-commands.ts";
import { remapped, withKeysFollowing } from "./home-commands.ts";
import { EVERYWHERE_NAME, homeOf } from "./homes.ts";
import { ENDED_MOVES_MAX, type EndedMove, MOVES_MAX, type Move, type Phase, PINS_MAX } from "./moves.ts";
import { refuse } from "./refusals.ts";
import type { ControlState } from "./state.ts";

// Commands that move a bucket to another home. An operator begins a move, and its coordinator takes it from phase to phase.

type Report = CommandOf<"move-report">;

export function moveBucket(state: ControlState, command: CommandOf<"move-bucket">, since: number): ControlState {
  const { bucket, to } = command;
  const from = homeOf(state, bucket)?.home ?? EVERYWHERE_NAME;
  mustNotBeDropping(state, bucket);
  const running = state.moves.get(bucket);
  if (running) refuse("bucket-moves", `bucket ${bucket} moves to ${running.to} already: wait, or cancel that`);
  if (to !== EVERYWHERE_NAME && !state.homes.has(to))
    refuse("no-such-home", `there is no home ${to}: see \`starling home ls\``);
  if (to === from) refuse("same-home", `bucket ${bucket} lives in ${to} already`);
  if (state.bucketKeys.get(bucket)?.wrapped === null)
    refuse("key-destroyed", `the key of bucket ${bucket} was destroyed, so nothing of the bucket can move`);
  if (state.moves.size >= MOVES_MAX) refuse("table-full", `at most ${MOVES_MAX} buckets move at once: wait for one`);
  if (!state.pins.has(bucket) && state.pins.size >= PINS_MAX)
    refuse("table-full", `at most ${PINS_MAX} buckets live in another home than their prefix says: move one back`);
  const move: Move = {
    bucket,
    from,
    to,
    since,
    startedAtMs: command.atMs,
    phase: "preparing",
    phaseSince: since,
    coordinator: null,
    attempt: since,
    isPaused: false,
  };
  // The pin keeps the bucket in its old home, whatever happens to prefixes meanwhile.
  return withKeysFollowing(withMove(pinned(state, bucket, from), move));
}

export function changeMove(state: ControlState, command: CommandOf<"change-move">, version: number): ControlState {
  const { bucket, step } = command;
  const move = state.moves.get(bucket) ?? refuse("no-such-move", `bucket ${bucket} doesn't move now`);
  if (step !== "cancel") {
    const isPaused = step === "pause";
    return move.isPaused === isPaused ? state : withMove(state, { ...reopened(move, version), isPaused });
  }
  if (move.phase === "clearing")
    refuse("wrong-state", `bucket ${bucket} lives in ${move.to} already: when the move has ended, move it back`);
  if (move.phase === "preparing") return ended(state, move, "cancelled", command.atMs);
  if (move.phase === "cancelling" && !move.isPaused) return state;
  return withMove(state, { ...inPhase(move, "cancelling", version), isPaused: false });
}

/** The phases in which each step of a coordinator may be taken. */
const TAKEN_IN: Readonly<Record<Exclude<Report["step"], "take">, readonly Phase[]>> = {
  copy: ["preparing"],
  close: ["copying"],
  reopen: ["closing"],
  switch: ["closing"],
  end: ["clearing", "cancelling"],
};

export function reportMove(state: ControlState, command: Report, version: number): ControlState {
  const { bucket, member, step } = command;
  const move = state.moves.get(bucket) ?? refuse("no-such-move", `bucket ${bucket} doesn't move now`);
  if (command.attempt !== move.attempt || command.phaseSince !== move.phaseSince)
    refuse("wrong-state", `the move of bucket ${bucket} has gone on since this report was made`);
  if (step === "take") return withMove(state, { ...reopened(move, version), coordinator: member, attempt: version });
  if (!TAKEN_IN[step].includes(move.phase) || move.isPaused)
    refuse("wrong-state", `the move of bucket ${bucket} is ${move.isPaused ? "paused" : move.phase}`);
  if (step === "end") return ended(state, move, move.phase === "clearing" ? "done" : "cancelled", command.atMs);
  if (step === "switch") return switched(state, move, command, version);
  return withMove(state, inPhase(move, step === "close" ? "closing" : "copying", version));
}

/** The coordinator has checked the rules with the members and holders that it knew. Any other node may have writes, or lack some. */
function switched(state: ControlState, move: Readonly<Move>, { checked }: Report, version: number): ControlState {
  const isSame = [...state.members.keys()].every((id) => checked?.members.includes(id));
  if (!isSame || checked?.tableVersion !== state.sharding?.version)
    refuse("wrong-state", "members or holders have changed while the bucket was closed");
  return remapped(withMove(pinned(state, move.bucket, move.to), inPhase(move, "clearing", version)), version);
}

function ended(
  state: ControlState,
  { bucket, from, to, since, startedAtMs }: Readonly<Move>,
  outcome: EndedMove["outcome"],
  endedAtMs: number,
): ControlState {
  const [moves, pins] = [new Map(state.moves), new Map(state.pins)];
  moves.delete(bucket);
  // A pin that says what the prefixes say would only hide a later prefix.
  if (homeOf({ homes: state.homes }, bucket) === homeOf(state, bucket)) pins.delete(bucket);
  const last: EndedMove = { bucket, from, to, since, startedAtMs, outcome, endedAtMs };
  return { ...state, moves, pins, endedMoves: [...(state.endedMoves ?? []), last].slice(-ENDED_MOVES_MAX) };
}

function reopened(move: Readonly<Move>, version: number): Move {
  return move.phase === "closing" ? inPhase(move, "copying", version) : move;
}

function inPhase(move: Readonly<Move>, phase: Phase, phaseSince: number): Move {
  return { ...move, phase, phaseSince };
}

function withMove(state: ControlState, move: Move): ControlState {
  return { ...state, moves: new Map(state.moves).set(move.bucket, move) };
}

function pinned(state: ControlState, bucket: string, home: string): ControlState {
  return { ...state, pins: new Map(state.pins).set(bucket, { bucket, home }) };
}
