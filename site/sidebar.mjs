// Derives the sidebar from the manual's index, so that a new page needs no change here.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { INDEX, manualPaths, pageNameOf, parse, ROOT, targetOf } from "./pages.mjs";

/** A group for each heading of the index, and a last group for the root's pages that the index doesn't list. */
export function readSidebar() {
  const groups = groupsOf(tokensOf(INDEX));
  const listed = entriesOf(groups).map(({ path }) => path);
  const others = manualPaths().filter((path) => !path.includes("/") && path !== "README.md" && !listed.includes(path));
  const items = others.map((path) => entry(path, titleOf(path)));
  return [...groups, { text: "Project", collapsed: true, items }].filter((group) => group.items.length > 0);
}

export function entriesOf(items) {
  return items.flatMap((item) => (item.items ? entriesOf(item.items) : [item]));
}

/** The first link of each table row or list item is an entry. */
function groupsOf(tokens) {
  const groups = [];
  let group;
  let startsEntry = false;
  for (const [i, token] of tokens.entries()) {
    if (token.type === "heading_open" && token.tag !== "h1") {
      const siblings = token.tag === "h2" ? groups : groups.at(-1).items;
      group = { text: textOf(tokens[i + 1].children), collapsed: groups.length > 0, items: [] };
      siblings.push(group);
    } else if (token.type === "tr_open" || token.type === "list_item_open") startsEntry = true;
    else if (token.type === "inline" && startsEntry) {
      startsEntry = false;
      const [open, close] = ["link_open", "link_close"].map((type) => token.children.findIndex((t) => t.type === type));
      const path = open < 0 ? undefined : targetOf(INDEX, token.children[open].attrGet("href"));
      if (path !== undefined) group?.items.push(entry(path, textOf(token.children.slice(open, close))));
    }
  }
  return groups;
}

function entry(path, text) {
  return { path, text, link: `/${pageNameOf(path)}` };
}

function titleOf(path) {
  return textOf(tokensOf(path).find(({ type }) => type === "inline").children);
}

function tokensOf(path) {
  return parse(readFileSync(join(ROOT, path), "utf8"));
}

/** VitePress inserts the sidebar's texts as HTML. */
function textOf(tokens) {
  const text = tokens.map(({ content }) => content).join("");
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
}
