// Finds the files of the repository that belong on the site, and gives each its place there.
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { extname, join, posix } from "node:path";
import { fileURLToPath } from "node:url";
import MarkdownIt from "markdown-it";

export const ROOT = fileURLToPath(new URL("..", import.meta.url));
export const INDEX = "docs/README.md";

const parser = new MarkdownIt();

/** The path that a link in `page` names, from the repository's root. Undefined for an address or a mere anchor. */
export function targetOf(page, href) {
  if (/^(?:[a-z][a-z\d+.-]*:|\/\/|#)/i.test(href)) return undefined;
  return posix.join(posix.dirname(page), decodeURIComponent(href.split("#")[0])).replace(/\/$/, "");
}

/** The name of the Markdown file from which VitePress builds the page for a file or a folder. */
export function pageNameOf(path, root = ROOT) {
  const isFolder = statSync(join(root, path), { throwIfNoEntry: false })?.isDirectory();
  const name = isFolder ? posix.join(path, "README.md") : path.replace(/(?:\.md)?$/, ".md");
  // VitePress and many web servers skip names that begin with a dot.
  return name.replace(/(^|\/)README\.md$/, "$1index.md").replace(/(^|\/)\./g, "$1dot-");
}

/** The Markdown files in the root and in docs/. */
export function manualPaths(root = ROOT) {
  const docs = readdirSync(join(root, "docs"), { recursive: true }).map((name) => `docs/${name.replaceAll("\\", "/")}`);
  return [...readdirSync(root), ...docs].filter((path) => path.endsWith(".md")).sort();
}

/** The manual and all that its links lead to, as a map from the names of the site's source files to their contents. */
export function collectFiles(root = ROOT) {
  const files = new Map();
  const paths = new Set(manualPaths(root));
  const missing = [];
  for (const path of paths) {
    const markdown = markdownOf(path, root);
    files.set(pageNameOf(path, root), markdown);
    if (!path.endsWith(".md")) continue;
    for (const token of parse(markdown).flatMap((block) => block.children ?? [])) {
      const href = token.attrGet("href") ?? token.attrGet("src");
      const target = href === null ? undefined : targetOf(path, href);
      if (target === undefined) continue;
      if (target.startsWith("..") || !existsSync(join(root, target))) missing.push(`${path}: ${href}`);
      else if (token.type === "image") files.set(target, readFileSync(join(root, target)));
      else paths.add(existsSync(join(root, target, "README.md")) ? posix.join(target, "README.md") : target);
    }
  }
  if (missing.length > 0) throw new Error(`These links name no file of the repository:\n${missing.join("\n")}`);
  return files;
}

export function parse(markdown) {
  return parser.parse(markdown, {});
}

/** The repository has no public address to link to, so a source file or a folder gets a page that shows it. */
function markdownOf(path, root) {
  const file = join(root, path);
  if (path.endsWith(".md")) return readFileSync(file, "utf8");
  const title = `# \`${path}\`\n\n`;
  if (statSync(file).isDirectory())
    return `${title}This folder of the repository contains:\n\n${fenced(readdirSync(file).sort().join("\n"), "")}`;
  const text = readFileSync(file, "utf8");
  if (text.includes("\0")) return `${title}This file of the repository is not text.\n`;
  return (
    title + fenced(text, /^\.(?:m?[jt]sx?|json|ya?ml|toml|sh|py)$/.test(extname(path)) ? extname(path).slice(1) : "")
  );
}

function fenced(text, language) {
  const fence = "`".repeat(Math.max(2, ...(text.match(/`+/g) ?? []).map((run) => run.length)) + 1);
  return `${fence}${language}\n${text.trimEnd()}\n${fence}\n`;
}
