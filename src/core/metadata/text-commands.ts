import { utf8 } from "../kernel/bytes.ts";
import type { CommandOf } from "./commands.ts";
import { refuse } from "./refusals.ts";
import type { ControlState } from "./state.ts";
import { presentText, TEXT_VERSIONS_MAX, TEXTS_BYTES_MAX, TEXTS_MAX, type TextVersion } from "./texts.ts";

// The command that sets or deletes a versioned text (texts.ts).

type Texts = ControlState["texts"];

export function setText(state: ControlState, command: CommandOf<"set-text">, version: number): ControlState {
  const { name, content, by, reason, atMs } = command;
  const old = state.texts.get(name);
  if (content === null && !presentText(state, name)) refuse("no-such-text", `there is no text ${name}`);
  // A deleted text is remembered for its history, until there is no room.
  const others =
    !old && state.texts.size >= TEXTS_MAX
      ? [...state.texts].filter(([, { versions }]) => versions[0]?.content)
      : [...state.texts];
  if (!old && others.length >= TEXTS_MAX)
    refuse("table-full", `there are at most ${TEXTS_MAX} texts: delete one first`);
  const versions = [{ version, content, by, reason, atMs }, ...(old?.versions ?? [])].slice(0, TEXT_VERSIONS_MAX);
  return { ...state, texts: shortened(new Map([...others, [name, { name, versions }]])) };
}

/** Forgets the oldest versions until the others have room. */
function shortened(texts: Texts): Texts {
  let bytes = [...texts.values()].flatMap(({ versions }) => versions).reduce((sum, one) => sum + sizeOf(one), 0);
  if (bytes <= TEXTS_BYTES_MAX) return texts;
  const kept = new Map(texts);
  const past = [...texts.values()].flatMap(({ versions }) => versions.slice(1).map(({ version }) => version));
  for (const oldest of past.sort((a, b) => a - b)) {
    const [name, text] = [...kept].find(([, { versions }]) => versions.at(-1)?.version === oldest) ?? [];
    const gone = text?.versions.at(-1);
    if (name === undefined || !text || !gone) continue;
    kept.set(name, { name, versions: text.versions.slice(0, -1) });
    bytes -= sizeOf(gone);
    if (bytes <= TEXTS_BYTES_MAX) return kept;
  }
  refuse("table-full", `all texts together have at most ${TEXTS_BYTES_MAX / 2 ** 20} MiB: delete one first`);
}

const sizes = new WeakMap<TextVersion, number>();

/** Bytes of a version in the state. */
function sizeOf(version: TextVersion): number {
  const known = sizes.get(version);
  if (known !== undefined) return known;
  const bytes = utf8(JSON.stringify(version)).length;
  sizes.set(version, bytes);
  return bytes;
}
