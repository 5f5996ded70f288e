import { existsSync } from "node:fs";
import { join, posix } from "node:path";
import { ROOT, type Source } from "./tree.ts";

/** What follows the text of a link or a picture, the target of a reference, and `href` or `src` in HTML. */
const TARGET = /\]\(<?([^)\s>]*)>?(?:\s+"[^"]*")?\)|^\[[^\]]+\]:\s+(\S+)|\b(?:href|src)="([^"]*)"/gm;

interface Link {
  readonly written: string;
  /** Relative to the root. */
  readonly file: string;
  readonly anchor: string | undefined;
}

/** Links and pictures of these pages whose file, folder or heading is not there, as `page: link`. Other sites are not asked. */
export function deadLinks(tree: readonly Source[], root: string = ROOT): string[] {
  const pages = tree.filter(({ path }) => path.endsWith(".md"));
  const anchors = new Map(pages.map((page) => [page.path, anchorsOf(page)]));
  const isAlive = ({ written, file, anchor }: Link): boolean => {
    if (written === "" || written.startsWith("/") || file.startsWith("..")) return false;
    // Only pages have anchors that outlast an edit.
    if (anchor !== undefined) return anchors.get(file)?.includes(anchor) ?? false;
    return anchors.has(file) || existsSync(join(root, file));
  };
  return pages.flatMap((page) =>
    linksOf(page)
      .filter((link) => !isAlive(link))
      .map(({ written }) => `${page.path}: ${written}`),
  );
}

/** The links of a page that lead into the repository. */
export function linksOf({ path, text }: Source): Link[] {
  const prose = withoutCodeBlocks(text).replace(/`[^`\n]*`/g, "");
  return [...prose.matchAll(TARGET)]
    .map(([, inline, reference, html]) => inline ?? reference ?? html ?? "")
    .filter((written) => !/^[a-z]+:/.test(written))
    .map((written) => {
      const [name = "", anchor] = written.split("#");
      return { written, file: name === "" ? path : posix.join(posix.dirname(path), name), anchor };
    });
}

export function headingsOf({ text }: Source): string[] {
  return [...withoutCodeBlocks(text).matchAll(/^#+ (.+)$/gm)].map(([, heading = ""]) => heading.trim());
}

/** As GitHub makes them: it numbers those that a page has had before. */
function anchorsOf(page: Source): string[] {
  const plain = headingsOf(page).map((heading) =>
    heading
      .toLowerCase()
      .replace(/[^\p{L}\p{N}\s_-]/gu, "")
      .replace(/\s/g, "-"),
  );
  return plain.map((anchor, i) => {
    const before = plain.slice(0, i).filter((other) => other === anchor).length;
    return before === 0 ? anchor : `${anchor}-${before}`;
  });
}

function withoutCodeBlocks(text: string): string {
  return text.replace(/^```[\s\S]*?^```/gm, "");
}
