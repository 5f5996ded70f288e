// The SQL function `fold`, for searches that ignore case and accents. SQLite's own `lower` and `LIKE` know only ASCII.

/** The accents of Latin, Greek and Cyrillic letters. The marks of other scripts are vowels or change the consonant, so they stay. */
const ACCENTS = /[\u0300-\u036f]/g;

/** Letters that Unicode doesn't decompose, and the sigma at the end of a word. */
const PLAIN: Readonly<Record<string, string>> = { æ: "ae", œ: "oe", ø: "o", ł: "l", đ: "d", ħ: "h", ς: "σ" };
const NOT_PLAIN = new RegExp(`[${Object.keys(PLAIN).join("")}]`, "g");

/** Returns the text in lower case and without accents: `Straße` becomes `strasse`, and `Überweisung` becomes `uberweisung`. */
export function foldText(text: string): string {
  if (/^\p{ASCII}*$/u.test(text)) return text.toLowerCase();
  // The step through upper case unifies letters that share their capital, such as ß and ss.
  const lower = text.normalize("NFKD").replace(ACCENTS, "").toLowerCase().toUpperCase().toLowerCase();
  return lower.replace(NOT_PLAIN, (letter) => PLAIN[letter] ?? letter).normalize("NFC");
}
