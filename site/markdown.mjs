// Makes VitePress read Markdown as a forge does, so that the pages need no changes for the site.
import { slug } from "github-slugger";
import { pageNameOf, targetOf } from "./pages.mjs";

export const markdown = {
  // `<name>` is no element, and `{sub}` is no attribute.
  html: false,
  attrs: { disable: true },
  anchor: { slugify: (heading) => slug(heading) },
  config(md) {
    md.disable("emoji");
    md.use(hideComments).use(escapeInterpolations).use(linkToPages).use(renderFences);
  },
};

/** Comments on lines of their own mark the generated parts of pages. */
function hideComments(md) {
  const comment = (state, first, end, silent) => {
    const line = (n) => state.src.slice(state.bMarks[n] + state.tShift[n], state.eMarks[n]);
    if (!line(first).startsWith("<!--")) return false;
    let last = first;
    while (last < end && !line(last).includes("-->")) last++;
    if (last === end || !line(last).trimEnd().endsWith("-->")) return false;
    if (!silent) state.line = last + 1;
    return true;
  };
  md.block.ruler.before("heading", "comment", comment, { alt: ["paragraph", "blockquote"] });
}

/** Each page becomes a Vue template, which would evaluate `{{ … }}`. VitePress protects only fenced code. */
function escapeInterpolations(md) {
  for (const type of ["text", "code_inline", "code_block"]) {
    const render = md.renderer.rules[type];
    md.renderer.rules[type] = (...args) => render(...args).replaceAll("{{", "&#123;&#123;");
  }
}

function linkToPages(md) {
  md.core.ruler.push("link-to-pages", ({ tokens, env }) => {
    for (const link of tokens.flatMap(({ children }) => children ?? []).filter(({ type }) => type === "link_open")) {
      const href = link.attrGet("href");
      const target = targetOf(env.relativePath, href);
      if (target !== undefined) link.attrSet("href", `/${pageNameOf(target)}${href.replace(/^[^#]*/, "")}`);
    }
  });
}

function renderFences(md) {
  const render = md.renderer.rules.fence;
  md.renderer.rules.fence = (tokens, i, ...rest) => {
    const token = tokens[i];
    if (token.info === "mermaid") return `<MermaidDiagram source="${encodeURIComponent(token.content)}" />`;
    // The highlighter doesn't know the simulator's language.
    if (token.info === "story") token.info = "text";
    return render(tokens, i, ...rest);
  };
}
