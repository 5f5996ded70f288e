import { defineConfig } from "vitepress";
import { markdown } from "../markdown.mjs";
import { INDEX, pageNameOf } from "../pages.mjs";
import { miniSearch } from "../search.mjs";
import { entriesOf, readSidebar } from "../sidebar.mjs";

const sidebar = readSidebar();

/** Search leaves out source files, the index, and the pages that only forward to others. */
const searched = ["README.md", ...entriesOf(sidebar).map(({ path }) => path)]
  .filter((path) => path.endsWith(".md"))
  .map((path) => pageNameOf(path));

export default defineConfig({
  title: "Starling",
  description: "The Starling manual",
  srcDir: "dist/pages",
  outDir: "dist/html",
  cacheDir: "dist/cache",
  head: [["link", { rel: "icon", href: "data:," }]],
  // build.mjs checks the links, with their anchors.
  ignoreDeadLinks: true,
  // The pages share one file with the sidebar's data.
  metaChunk: true,
  markdown,
  // The search index is one large file, which loads only when the search opens.
  vite: { build: { chunkSizeWarningLimit: 2000 } },
  themeConfig: {
    nav: [{ text: "Manual", link: `/${pageNameOf(INDEX)}` }],
    sidebar,
    outline: [2, 3],
    search: {
      provider: "local",
      options: {
        miniSearch,
        _render: (source, env, md) => (searched.includes(env.relativePath) ? md.render(source, env) : ""),
      },
    },
  },
});
