// Builds what nodes serve to browsers into dist/pages: the console, and the example applications, which only dev mode serves.
// bin/setup.mjs runs it when a source is newer.
//   --quick   compresses less, which saves seconds. Only the package has to be small
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { compress } from "./program.mjs";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const from = (path) => join(root, path);
const out = from("dist/pages");
const brotliQuality = process.argv.includes("--quick") ? 1 : 11;

/** Each is examples/page.html with these words, and one script. */
const EXAMPLES = [
  {
    file: "index.html",
    script: "documents",
    source: "documents/main.ts",
    title: "One text, two regions",
    lead: "Both editors show the same document, each through a node of its own region. Cut the line between them, go on writing on both sides, and join them again.",
  },
  {
    file: "shop.html",
    script: "shop",
    source: "shop/main.tsx",
    title: "One cart, two regions",
    lead: "Both sides sell from the same shelves into the same cart, each through a node of its own region. Cut the line, go on shopping on both sides, and join them again.",
  },
  {
    file: "offline.html",
    script: "offline",
    source: "offline/main.tsx",
    title: "One cart, two devices",
    lead: "The left device keeps the shop in your browser. Take it offline, change the note and take the last nest box on both devices, reload the page, and go online again.",
  },
  {
    file: "teams.html",
    script: "teams",
    source: "teams/main.tsx",
    title: "One team, two persons",
    lead: "Found a team on the left, invite the person on the right, and add a bird. Take the left device offline, attach a photo, give the bird another name on both devices, and go online again.",
  },
];

function bundle(input, { jsx, alias = {} }) {
  return build({
    cwd: root,
    input,
    platform: "browser",
    write: false,
    resolve: { alias },
    transform: { define: { "process.env.NODE_ENV": '"production"' }, jsx },
    output: { format: "esm", entryFileNames: "[name].js", chunkFileNames: "[name].js", minify: true },
  });
}

const ofConsole = await bundle({ console: from("src/api/console/main.tsx") }, { jsx: { runtime: "automatic" } });
const ofExamples = await bundle(
  Object.fromEntries(EXAMPLES.map(({ script, source }) => [script, from(`examples/${source}`)])),
  {
    jsx: { runtime: "automatic" },
    alias: {
      // The examples are written for React. Preact, which the console has, runs them with 50 kB less in the package.
      "react/jsx-runtime": "preact/compat/jsx-runtime",
      "react-dom/client": "preact/compat/client",
      react: "preact/compat",
      "starlingdb/app": from("src/client/app/index.ts"),
      "starlingdb/client/offline/react": from("src/client/offline/react.ts"),
      "starlingdb/client/offline": from("src/client/offline/index.ts"),
      "starlingdb/client/react": from("src/client/react.ts"),
      "starlingdb/client": from("src/client/index.ts"),
    },
  },
);

/** What was bundled, for who has to name the licences. */
export const bundles = [ofConsole, ofExamples];

// All of it is here now: a build that fails leaves the last one.
rmSync(out, { recursive: true, force: true });
write("console", ofConsole, ["src/api/console/index.html", "src/api/console/console.css", "examples/icon.svg"]);
write("examples", ofExamples, ["examples/style.css", "examples/icon.svg"]);
const frame = readFileSync(from("examples/page.html"), "utf8");
for (const { file, script, ...words } of EXAMPLES) {
  const page = frame.replace(`data-page="${script}"`, 'aria-current="page"').replace(/ data-page="\w+"/g, "");
  writeFileSync(
    join(out, "examples", file),
    page.replace(/\{\{(\w+)\}\}/g, (_, word) => ({ script, ...words })[word]),
  );
}

writeFileSync(
  join(out, "examples/sw.js"),
  readFileSync(from("examples/offline/sw.js"), "utf8").replace(
    '["offline",',
    `["offline", ${scriptsOf("offline.js")},`,
  ),
);

/** A script of the examples and all that it imports, as elements of an array. */
function scriptsOf(first) {
  const names = new Set([first]);
  for (const name of names)
    for (const next of ofExamples.output.find(({ fileName }) => fileName === name).imports) names.add(next);
  return JSON.stringify([...names]).slice(1, -1);
}

function write(folder, { output }, files) {
  mkdirSync(join(out, folder), { recursive: true });
  for (const { fileName, code } of output) {
    // The examples are large, and only dev mode reads them (src/package.ts).
    if (folder === "examples") writeFileSync(join(out, folder, `${fileName}.br`), compress(code, brotliQuality));
    else writeFileSync(join(out, folder, fileName), code);
  }
  for (const file of files) cpSync(from(file), join(out, folder, file.slice(file.lastIndexOf("/") + 1)));
}
