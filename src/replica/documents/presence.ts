import { createDecoder, hasContent, readVarString, readVarUint } from "lib0/decoding";
import { createEncoder, toUint8Array, writeVarString, writeVarUint } from "lib0/encoding";
import { InputError } from "../../kernel/assert.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";

// Presence (awareness) of editors: ephemeral state, merged by last writer wins.

/** The most editors of one document that are shown. */
export const STATES_MAX = 1_000;
/** The longest state of an editor, in characters of JSON. A cursor, a name and a colour take some hundred. */
export const STATE_CHARACTERS_MAX = 16_384;
/** Clients send their state every 15 s, and forget others after 30 s. This node does the same. */
const FORGET_AFTER_MS = 30_000;
const GONE = "null";
/** What a state takes besides its characters. */
const STATE_BYTES = 150;

type EditorState = readonly [editor: number, clock: number, json: string];

interface State {
  readonly clock: number;
  /** The state as JSON; "null" if the editor left. */
  readonly json: string;
  readonly receivedMs: number;
}

/** Who has a document open, and where their cursors are, in the format of y-protocols' awareness. For each editor the
 *  state with the highest clock wins. Presence is only passed between editors, and is never stored. */
export class Presence {
  readonly #states = new Map<number, State>();
  readonly #claim: MemoryClaim;

  /** @param claim counts the states. One that doesn't fit is passed on, but is not remembered */
  constructor(claim: MemoryClaim) {
    this.#claim = claim;
  }

  /** Merges the states that an editor or another node sends, except those above the limits. Returns the accepted states
   *  as an update, and their editors. Throws InputError `bad-message`. */
  take(update: Uint8Array, nowMs: number): { readonly editors: readonly number[]; readonly update: Uint8Array } {
    const { accepted, isAll } = readStates(update);
    this.#expire(nowMs);
    for (const [editor, clock, json] of accepted) {
      const known = this.#states.get(editor);
      if (!known && this.#states.size >= STATES_MAX) continue;
      if (known && (known.clock > clock || (known.clock === clock && json !== GONE))) {
        if (known.clock === clock) this.#states.set(editor, { ...known, receivedMs: nowMs });
        continue;
      }
      if (this.#claim.tryResize(this.#claim.bytes - (known ? weigh(known.json) : 0) + weigh(json)))
        this.#states.set(editor, { clock, json, receivedMs: nowMs });
    }
    return {
      editors: accepted.map(([editor]) => editor),
      update: isAll ? update : writeStates(accepted),
    };
  }

  #expire(nowMs: number): void {
    for (const [editor, { json, receivedMs }] of this.#states) {
      if (nowMs - receivedMs <= FORGET_AFTER_MS) continue;
      this.#states.delete(editor);
      this.#claim.resize(this.#claim.bytes - weigh(json));
    }
  }

  /** The states of all editors that are present; null if there are none. */
  all(nowMs: number): Uint8Array | null {
    this.#expire(nowMs);
    const here = [...this.#states].filter(([, { json }]) => json !== GONE);
    return here.length === 0 ? null : writeStates(here.map(([editor, { clock, json }]) => [editor, clock, json]));
  }

  /** Removes editors whose connection ended. Returns the update that announces this; null if they had already left. */
  leave(editors: Iterable<number>, nowMs: number): Uint8Array | null {
    const gone: [number, number, string][] = [];
    for (const editor of editors) {
      const state = this.#states.get(editor);
      if (state && state.json !== GONE) gone.push([editor, state.clock + 1, GONE]);
    }
    if (gone.length === 0) return null;
    const update = writeStates(gone);
    this.take(update, nowMs);
    return update;
  }

  /** Forgets all states, and releases their memory. */
  clear(): void {
    this.#states.clear();
    this.#claim.release();
  }
}

function weigh(json: string): number {
  return STATE_BYTES + 2 * json.length;
}

/** Stops reading when it has as many states as can be shown. An update may have millions. */
function readStates(update: Uint8Array): { readonly accepted: EditorState[]; readonly isAll: boolean } {
  try {
    const input = createDecoder(update);
    const accepted: EditorState[] = [];
    const count = readVarUint(input);
    for (let left = count; left > 0; left--) {
      if (accepted.length === STATES_MAX) return { accepted, isAll: false };
      const state: EditorState = [readVarUint(input), readVarUint(input), readVarString(input)];
      if (state[2].length <= STATE_CHARACTERS_MAX) accepted.push(state);
    }
    if (hasContent(input)) throw new Error("the message has trailing bytes");
    return { accepted, isAll: accepted.length === count };
  } catch {
    throw new InputError("bad-message", "this is not a valid awareness update");
  }
}

function writeStates(states: readonly EditorState[]): Uint8Array {
  const out = createEncoder();
  writeVarUint(out, states.length);
  for (const [editor, clock, json] of states) {
    writeVarUint(out, editor);
    writeVarUint(out, clock);
    writeVarString(out, json);
  }
  return toUint8Array(out);
}
