/** A table in Markdown. Outside of code, `<` would begin HTML. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const escaped = (cell: string): string =>
    cell
      .replaceAll(/`[^`]*`|</g, (part) => (part === "<" ? "&lt;" : part))
      .replaceAll("|", "\\|")
      .replaceAll(/\s*\n\s*/g, " ");
  const line = (cells: readonly string[]): string => `| ${cells.map(escaped).join(" | ")} |\n`;
  return `${line(head)}|${"---|".repeat(head.length)}\n${rows.map(line).join("")}`;
}
