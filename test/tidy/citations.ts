import { existsSync } from "node:fs";
import { join, posix } from "node:path";
import { headingsOf } from "./links.ts";
import { ROOT, type Source } from "./tree.ts";

/** The page whose list has the invariants that code cites as `I6`. */
export const INTERNALS = "docs/internals/design.md";

const CODE = /\.(?:tsx?|m?js)$/;
const PAGE = /[\w./-]*\w\.md\b/;
/** A heading follows its page after a comma, and begins with a capital letter. */
const CITED = new RegExp(`(${PAGE.source})(?:, ([A-Z][^();:.]*))?`, "g");
/** A page of the manual by its path from the root, as messages and scripts name it. */
const PRINTED = /(?<![\w/.-])docs\/[\w/-]+\.md\b/g;

/** Pages, headings and invariants that comments, messages and scripts name, and that are not there. */
export function brokenCitations(tree: readonly Source[]): string[] {
  const present = tree.filter(({ path }) => path.endsWith(".md"));
  const pages = new Map(present.map((page) => [page.path, headingsOf(page)]));
  const invariants = new Set(tree.find(({ path }) => path === INTERNALS)?.text.match(/(?<=^\| )I\d+(?= \|)/gm));
  return tree.flatMap((file) => {
    const printed = (file.text.match(PRINTED) ?? []).filter((page) => !pages.has(page));
    const comments = file.path.endsWith(".md") ? [] : commentsOf(file);
    const cited = comments.flatMap((comment) => [...comment.matchAll(CITED)]);
    const missing = cited
      .filter(([, page = "", heading]) => {
        const headings = pages.get(page) ?? pages.get(posix.join(posix.dirname(file.path), page));
        return !headings || (heading !== undefined && !headings.includes(heading.trim()));
      })
      .map(([citation]) => citation);
    const unknown = CODE.test(file.path) ? (file.text.match(/\bI\d+\b/g) ?? []).filter((i) => !invariants.has(i)) : [];
    return [...new Set([...printed, ...missing, ...unknown])].map((citation) => `${file.path}: ${citation}`);
  });
}

/** Files that a page names between backticks and that are not there, neither from the root nor below `src/`. */
export function missingFiles({ text }: Source): string[] {
  const named = [...text.matchAll(/`((?:[\w.-]+\/)+(?:[\w.-]+\.\w+)?)`/g)].map(([, name = ""]) => name);
  return named.filter((name) => ![name, `src/${name}`].some((path) => existsSync(join(ROOT, path))));
}

/** Each run of comment lines as one text: a citation may go on in the next line. */
function commentsOf({ path, text }: Source): string[] {
  const line = CODE.test(path) ? /^\s*(?:\/\/|\/?\*+)(.*)$|\s\/\/ (.*)$/ : /^\s*#(.*)$/;
  const comments = text.split("\n").map((one) => {
    const [, whole, behindCode] = line.exec(one) ?? [];
    return (whole ?? behindCode)?.trim() ?? "\n";
  });
  return comments.join(" ").split("\n");
}
