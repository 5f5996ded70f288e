import { InputError } from "../../kernel/assert.ts";
import { compareText, utf8 } from "../../kernel/bytes.ts";
import type { ValueParser } from "./value-parsers.ts";

// A node's free-form labels. The setting, gossip and health reports share one notation: `rack=r7,team=search`.

export type NodeLabels = ReadonlyMap<string, string>;

export const LABELS_TAG = "labels";
/** A quarter of a member's metadata in gossip. */
export const LABELS_BYTES_MAX = 128;

/** Valid in Prometheus as it is, so that no two names become one there. */
const LABEL_NAME = /^[A-Za-z][A-Za-z0-9_]*$/;
const LABEL_VALUE = /^[^,\p{Cc}\ufffd]+$/u;

/** A table or an array in TOML, or a list separated by commas. */
export const nodeLabels: ValueParser<NodeLabels> = {
  parse(raw) {
    const labels = new Map<string, string>();
    for (const [name, value] of pairsIn(raw).sort(([a], [b]) => compareText(a, b))) {
      if (!LABEL_NAME.test(name))
        throw expected(
          `a label's name of letters, digits and _ that begins with a letter, not ${JSON.stringify(name)}`,
        );
      if (typeof value !== "string" || !LABEL_VALUE.test(value))
        throw expected(`a text without commas and control characters as the value of ${name}`);
      if (labels.has(name)) throw expected(`each label once: ${name} is there twice`);
      labels.set(name, value);
    }
    const bytes = utf8(nodeLabels.show(labels)).length;
    if (bytes > LABELS_BYTES_MAX) throw expected(`at most ${LABELS_BYTES_MAX} bytes of labels in all, not ${bytes}`);
    return labels;
  },
  show: (labels) => [...labels].map(([name, value]) => `${name}=${value}`).join(","),
};

/** Parses the labels that another node reported. Undefined if it has none, or if they are malformed, as gossip data may be. */
export function parseReportedLabels(text: string | undefined): Record<string, string> | undefined {
  try {
    return text ? Object.fromEntries(nodeLabels.parse(text)) : undefined;
  } catch (error) {
    if (error instanceof InputError) return undefined;
    throw error;
  }
}

function pairsIn(raw: unknown): [string, unknown][] {
  if (typeof raw === "object" && raw !== null && !Array.isArray(raw)) return Object.entries(raw);
  const items = typeof raw === "string" ? raw.split(",").filter((item) => item !== "") : [raw].flat();
  return items.map((item) => {
    const [name = "", ...value] = typeof item === "string" ? item.trim().split("=") : [];
    if (value.length === 0) throw expected(`name=value, such as rack=r7, not ${JSON.stringify(item)}`);
    return [name, value.join("=")];
  });
}

function expected(what: string): InputError {
  return new InputError("bad-setting", `expected ${what}`);
}
