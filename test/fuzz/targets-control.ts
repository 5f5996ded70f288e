import { apply, type Control } from "../../src/core/metadata/apply.ts";
import {
  decodeCommand,
  decodeControl,
  decodeState,
  encodeCommand,
  encodeControl,
  encodeState,
} from "../../src/core/metadata/codec.ts";
import { diff, replay } from "../../src/core/metadata/diff.ts";
import type { ControlState } from "../../src/core/metadata/state.ts";
import { decodeStateTransfer, encodeStateTransfer } from "../../src/core/metadata/state-transfer.ts";
import { viewOf } from "../../src/core/metadata/view.ts";
import { WatchFeed } from "../../src/core/metadata/watch-feed.ts";
import { present } from "../../src/kernel/assert.ts";
import { fromUtf8, utf8, Writer } from "../../src/kernel/bytes.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { history, lived } from "../core/metadata/arbitraries.ts";
import { pick } from "./mutate.ts";
import { claim, type Target, unlessRefused } from "./target.ts";
import { canonical, samples } from "./targets-crdt.ts";
import { mutated, type Tree, toJsonText, treeOf } from "./tree.ts";

const HISTORIES = await samples(history, 30);
let pool: ReturnType<typeof lived>[] | undefined;
/** Logs and what they make. */
function lives(): ReturnType<typeof lived>[] {
  pool ??= HISTORIES.map(lived);
  return pool;
}

/** JSON that is wrong by structure, with its spaces and its order right. */
export function jsonMutations(seeds: () => readonly Uint8Array[]): (rng: Rng) => Uint8Array {
  let trees: readonly Tree[] | undefined;
  return (rng) => {
    trees ??= seeds().map((bytes) => treeOf(JSON.parse(fromUtf8(bytes))));
    return utf8(toJsonText(mutated(rng, trees)).slice(0, 100_000));
  };
}

function target(name: string, seeds: () => Uint8Array[], one: Target): Target {
  return { ...one, name, seeds, structured: jsonMutations(seeds) };
}

const commands = (): Uint8Array[] =>
  lives().flatMap(({ moments }) => moments.map(({ command }) => encodeCommand(command)));
const states = (): Uint8Array[] => lives().map(({ cluster }) => encodeState(cluster.state));
const snapshots = (): Uint8Array[] => lives().map(({ cluster }) => encodeControl(cluster.control));

/** Whatever it says, it is applied or refused. */
function applied(command: ReturnType<typeof decodeCommand>): void {
  for (const { cluster } of lives().slice(0, 4)) {
    const { control, result } = apply(cluster.control, cluster.index + 1, command);
    claim(result.ok || control.state === cluster.control.state, "was refused and changed something");
  }
}

function usable({ state }: Pick<Control, "state">): void {
  if (!state) return;
  const view = viewOf(state);
  claim(Object.keys(replay({}, diff({}, view))).length === Object.keys(view).length, "has no view");
}

/** The log that changed most: half of it was heard of, and what is told goes on from there, or not. */
class Hearing {
  readonly #before: ControlState;
  readonly #told: readonly Uint8Array[];

  constructor() {
    const changesIn = ({ moments }: ReturnType<typeof lived>) =>
      moments.filter(({ before, after }) => before !== after);
    const [most = []] = lives()
      .map(changesIn)
      .sort((a, b) => b.length - a.length);
    const feed = new WatchFeed(null);
    const half = Math.floor(most.length / 2);
    this.#before = present(most[half]?.after, "it was founded");
    this.#told = most.map(({ after, command }, i) => {
      feed.push(present(after, "it was founded"), command);
      return encodeStateTransfer(
        encodeState(present(after, "it was founded")),
        feed.after(i > half ? this.#before.version : 0),
      );
    });
  }

  get seeds(): Uint8Array[] {
    return [...this.#told];
  }

  /** One of the versions says something else. */
  structured(rng: Rng): Uint8Array {
    const { state, past } = decodeStateTransfer(pick(rng, this.#told));
    const writer = new Writer().bytes(state);
    const other = rng.below(past.length);
    for (const [i, one] of past.entries())
      writer.bytes(utf8(i === other ? toJsonText(mutated(rng, [treeOf(one)])) : JSON.stringify(one)));
    return writer.finish();
  }

  /** Watchers who had seen the half are told the whole, or led to the state. */
  take(input: Uint8Array): boolean {
    const told = unlessRefused(() => decodeStateTransfer(input));
    const state = told && unlessRefused(() => decodeState(told.state));
    if (!told || !state) return false;
    let [version, view] = [this.#before.version, viewOf(this.#before)];
    const news = new WatchFeed(this.#before).continued(state, told.past).since(version);
    if (news.kind === "reset" || state.version <= version) return false;
    for (const event of news.events) {
      claim(event.previous === version, "leaves out a version");
      [version, view] = [event.version, replay(view, event.changes)];
    }
    claim(version === state.version && diff(view, viewOf(state)).length === 0, "leads watchers elsewhere");
    return true;
  }
}

let hearing: Hearing | undefined;
function heard(): Hearing {
  hearing ??= new Hearing();
  return hearing;
}

/** Inputs of many kilobytes. */
const LONG = { inputsInTest: 1_250 };

export const CONTROL_TARGETS: readonly Target[] = [
  target("control-command", commands, canonical("", commands, decodeCommand, encodeCommand, applied)),
  {
    ...target(
      "control-state",
      states,
      canonical("", states, decodeState, encodeState, (state) => usable({ state })),
    ),
    ...LONG,
  },
  {
    name: "control-told",
    seeds: () => heard().seeds,
    structured: (rng) => heard().structured(rng),
    parse: (input) => heard().take(input),
    ...LONG,
  },
  { ...target("control-snapshot", snapshots, canonical("", snapshots, decodeControl, encodeControl, usable)), ...LONG },
];
