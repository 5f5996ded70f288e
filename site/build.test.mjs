import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { createMarkdownRenderer } from "vitepress";
import { createSSRApp } from "vue";
import { renderToString } from "vue/server-renderer";
import { deadLinks } from "./links.mjs";
import { markdown } from "./markdown.mjs";
import { collectFiles } from "./pages.mjs";

const md = await createMarkdownRenderer(".", markdown);

function render(source) {
  return renderToString(createSSRApp({ template: `<div>${md.render(source, { relativePath: "index.md" })}</div>` }));
}

function folderWith(t, files) {
  const folder = mkdtempSync(join(tmpdir(), "starling-site-"));
  t.after(() => rmSync(folder, { recursive: true }));
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }
  return folder;
}

test("text that Vue or VitePress could interpret stays text, and comments are hidden", async () => {
  assert.equal(
    await render("<name> {{ 1 + 1 }} `{{ a }}` :100: users/{sub}\n<!-- end -->"),
    "<div><p>&lt;name&gt; {{ 1 + 1 }} <code>{{ a }}</code> :100: users/{sub}</p></div>",
  );
});

test("headings have GitHub's anchors", async () => {
  const html = await render("## 1. Don't use `w=quorum`\n## a_b / c\n## Same\n## Same");
  assert.deepEqual(html.match(/(?<= id=")[^"]*/g), ["1-dont-use-wquorum", "a_b--c", "same", "same-1"]);
});

test("a linked source file or folder gets a page, and a link to a missing file fails the build", (t) => {
  const files = { "README.md": "[a](.ci/run) [b](src/)", "docs/a.png": "", ".ci/run": "echo ```", "src/a.ts": "" };
  const pages = collectFiles(folderWith(t, files));
  assert.deepEqual([...pages.keys()], ["index.md", "dot-ci/run.md", "src/index.md"]);
  assert.match(pages.get("dot-ci/run.md"), /^````\necho ```\n````$/m);
  assert.throws(() => collectFiles(folderWith(t, { ...files, "README.md": "[a](b.ts)" })), /README\.md: b\.ts/);
});

test("dead links, anchors and images of the built site are found", (t) => {
  const folder = folderWith(t, {
    "index.html": '<h1 id="top"></h1><a href="a/b.html"></a><a href="#top"></a><a href="#no"></a>',
    "a/b.html": '<a href="/#top"></a><a class="c" href="../#no"></a><a href="c.html"></a><img src="/d.png">',
  });
  const dead = ["/a/b.html: ../#no", "/a/b.html: /d.png", "/a/b.html: c.html", "/index.html: #no"];
  assert.deepEqual(deadLinks(folder).sort(), dead);
});

test("the lock file names no registry", () => {
  assert.doesNotMatch(readFileSync(join(import.meta.dirname, "package-lock.json"), "utf8"), /"resolved"/);
});
