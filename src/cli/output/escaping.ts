// Makes text harmless for a terminal. Keys, values, names and the messages that quote them come from users.

/** C0 controls, DEL, C1 controls, Unicode's line ends, and the characters that override or isolate the direction of writing. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is replaced
const CONTROLS = /[\u0000-\u001f\u007f-\u009f\u2028-\u202e\u2066-\u2069]/g;

const hexOf = (char: string, digits: number): string => char.charCodeAt(0).toString(16).padStart(digits, "0");

/** Returns the text as one line, with `\x1b` or `\u202e` in the place of each control. Escaping twice changes nothing more. */
export function escapedLine(text: string): string {
  return text.replace(CONTROLS, (char) => (char > "\u00ff" ? `\\u${hexOf(char, 4)}` : `\\x${hexOf(char, 2)}`));
}

/** For JSON, CSV and YAML. Their tabs and line ends stay, and escapes have JSON's form, so that JSON keeps its meaning. */
export function escapedData(text: string): string {
  return text.replace(CONTROLS, (char, at: number) =>
    char === "\n" || char === "\t" || text.startsWith("\r\n", at) ? char : `\\u${hexOf(char, 4)}`,
  );
}
