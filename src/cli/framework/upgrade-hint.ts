interface Refusal {
  readonly type: string;
  readonly detail?: string;
}

/** Continues the sentence of a node that lacks a route, a method or a parameter; empty for all other answers. Commands use only what
 *  their own release has, and no release drops any of it, so such a node runs an earlier release. */
export function upgradeHint(problem: Refusal | null, url: string): string {
  if (problem === null || !isUnknownCall(problem)) return "";
  return `. The node at ${url} runs an earlier release than this command, and needs the upgrade first: see \`starling upgrade run --help\``;
}

function isUnknownCall({ type, detail = "" }: Refusal): boolean {
  if (type === "not-found") return detail.startsWith("there is no such call");
  // Other answers of this type are about a key or a name that somebody typed.
  if (type === "method-not-allowed") return /^this takes [A-Z, ]+$/.test(detail);
  return type === "unknown-parameter";
}
