import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** Links, images and anchors of the built site that lead nowhere, as `page: link`. VitePress doesn't check anchors. */
export function deadLinks(folder) {
  const names = readdirSync(folder, { recursive: true }).filter((name) => name.endsWith(".html"));
  const pages = new Map(
    names.map((name) => [`/${name.replaceAll("\\", "/")}`, readFileSync(join(folder, name), "utf8")]),
  );
  const isAlive = (page, link) => {
    const { protocol, pathname, hash } = new URL(link, `file://${page}`);
    if (protocol !== "file:") return true;
    const path = decodeURIComponent(pathname).replace(/\/$/, "/index.html");
    if (hash === "") return existsSync(join(folder, path));
    return pages.get(path)?.includes(` id="${decodeURIComponent(hash.slice(1))}"`) ?? false;
  };
  return [...pages].flatMap(([page, html]) =>
    [...html.matchAll(/<(?:a|img)\b[^>]*? (?:href|src)="([^"]*)"/g)]
      .filter(([, link]) => !isAlive(page, link))
      .map(([, link]) => `${page}: ${link}`),
  );
}
