// Bundles the `starling` program with every package that it uses. bin/bundle.mjs puts it into the package, and bin/setup.mjs into
// dist/bundle, which `npm start` and the benchmarks run. Both have the same code.
//   node bin/program.mjs   writes dist/bundle, if a source is newer
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { brotliCompressSync, constants } from "node:zlib";
import { writeBuildId } from "./build-id.mjs";
import { lineMapOf } from "./line-maps.mjs";
import { changedMs, newestSourceMs } from "./sources.mjs";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");

/** Files that start as threads. Each comes out beside the code that starts it, so that this finds it everywhere:
 *  `new Worker(new URL(`./NAME${extname(import.meta.url)}`, import.meta.url))`. */
const WORKERS = {
  // A process, and not a thread. src/testing/processes.ts starts it.
  "testing/supervisor": "src/testing/supervisor.ts",
  "node-sqlite.worker": "src/storage/sqlite/node-sqlite.worker.ts",
  "node-sqlite-alone.worker": "src/storage/sqlite/node-sqlite-alone.worker.ts",
  "engines.worker": "src/replica/documents/threads/engines.worker.ts",
  "sockets.worker": "src/runtime/env/real/socket-thread/sockets.worker.ts",
  "blob-files.worker": "src/runtime/env/real/blob-files.worker.ts",
  "queries.worker": "src/db/sql/sqlite/queries.worker.ts",
  "module.worker": "src/cli/apply/module.worker.ts",
  "copies.worker": "src/db/sql/sqlite/copies.worker.ts",
};

/** WebAssembly that a package reads from its own folder while it runs: the file, the module that reads it, and
 *  the call. They lie here compressed: Brotli makes a quarter less of them than the package's gzip.
 *  What only some nodes need is loaded by `await import("…")` and becomes a file of its own without a line anywhere.
 *  The console and the example applications are built by bin/pages.mjs into dist/pages, which is installed beside this.
 *  Static files of ours lie in assets/, and are compressed in the same way (src/package.ts). */
const PACKAGE_FILES = [
  {
    file: "@automerge/automerge/dist/mjs/wasm_bindgen_output/nodejs/automerge_wasm_bg.wasm",
    reader: "/automerge_wasm.cjs",
    call: "require('fs').readFileSync(wasmPath)",
  },
  // src/package.ts reads this one.
  { file: "lua-redis-wasm/dist/redis_lua.wasm" },
];

/** What stands in the place of modules that look for a compiled part, or that nobody needs. */
const REPLACED = [
  // msgpackr and cbor-x do without.
  ["/msgpackr-extract/index.js", "module.exports = undefined;"],
  ["/cbor-extract/index.js", "module.exports = undefined;"],
  // Its errors in fifty languages.
  ["/zod/v4/locales/index.js", 'export { default as en } from "./en.js";'],
];

/** Brings dist/bundle up to date. It runs only in this checkout, where it finds SQLite's binary and the assets.
 *  @param onStale called before a build, if one is needed */
export async function updateBundle(onStale = () => {}) {
  const out = join(root, "dist/bundle");
  const sourcesMs = Math.max(newestSourceMs(["crdt", "gossip", "src", "bin"]), changedMs("package-lock.json"));
  if (sourcesMs > changedMs("dist/bundle/main.js")) {
    onStale();
    const sqliteBinary = "'/../../node_modules/sqlite3/build/Release/node_sqlite3.node'";
    await writeProgram(out, { sqliteBinary, brotliQuality: 1 });
  } else writeBuildId(out);
}

/** Replaces the folder `out` only when the new program is complete, because bin/starling.mjs runs the newest one that it finds.
 *  `exports` are further entries, by name, and `plugins` are for the bundler.
 *  `sqliteBinary` is an expression for the binary's path from `out`. `complete` adds files. */
export async function writeProgram(out, options) {
  const { exports = {}, plugins = [], sqliteBinary, brotliQuality, complete = () => {} } = options;
  const started = new Date();
  mkdirSync(dirname(out), { recursive: true });
  const work = mkdtempSync(`${out}-`);
  const folder = join(work, "new");
  try {
    const bundle = await bundleProgram(exports, plugins, sqliteBinary);
    for (const chunk of bundle.output.filter(({ type }) => type === "chunk")) {
      write(join(folder, chunk.fileName), chunk.code);
      if (chunk.map && !chunk.fileName.includes("/"))
        write(join(folder, "lines", `${chunk.fileName}.json`), JSON.stringify(lineMapOf(chunk.map)));
    }
    for (const { file } of PACKAGE_FILES) {
      const wasm = withoutCustomSections(readFileSync(join(root, "node_modules", file)));
      write(join(folder, basename(file)), compress(wasm, brotliQuality));
    }
    writeBuildId(folder);
    complete(folder);
    // A source that was edited during the build counts as newer.
    utimesSync(join(folder, "main.js"), started, started);
    rmSync(out, { recursive: true, force: true });
    renameSync(folder, out);
    return bundle;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

function write(path, content) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
}

export function compress(bytes, quality) {
  return brotliCompressSync(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: quality } });
}

/** Windows separates the parts of a path with backslashes. */
export function withSlashes(path) {
  return path.replaceAll("\\", "/");
}

function prefixed(prefix, entries) {
  return Object.fromEntries(Object.entries(entries).map(([name, source]) => [prefix + name, join(root, source)]));
}

async function bundleProgram(exports, plugins, sqliteBinary) {
  // bin/setup.mjs imports this file before any package is installed.
  const { build } = await import("rolldown");
  const replaced = [
    ...REPLACED,
    ["/sqlite3/lib/sqlite3-binding.js", `module.exports = require(__dirname + ${sqliteBinary});`],
  ];
  return build({
    cwd: root,
    input: { main: join(root, "src/main.ts"), ...prefixed("exports/", exports), ...prefixed("", WORKERS) },
    platform: "node",
    write: false,
    // Packages in CommonJS look for their files beside themselves: that is here now.
    transform: { define: { __dirname: "import.meta.dirname", __filename: "import.meta.filename" } },
    makeAbsoluteExternalsRelative: false,
    plugins: [
      ...plugins,
      {
        name: "replaced modules",
        load: (id) => replaced.find(([file]) => withSlashes(id).endsWith(file))?.[1] ?? null,
      },
      { name: "llhttp as a default export", load: llhttpAsModule },
      { name: "compressed files", transform: unpackWhenRead },
      { name: "required packages", transform: bundleWhatIsRequired },
    ],
    output: {
      // Nothing is written there. The maps name their sources relative to this folder.
      dir: root,
      format: "esm",
      entryFileNames: "[name].js",
      chunkFileNames: "[name].js",
      comments: false,
      // A running node may load a file after the bundle was built again. Generated names could then mean other functions.
      minifyInternalExports: false,
      sourcemap: "hidden",
      sourcemapExcludeSources: true,
      // A twentieth of the package. Names stay: stack traces are read by people.
      minify: { compress: true, mangle: { toplevel: true, keepNames: true }, codegen: { removeWhitespace: true } },
    },
  });
}

/** The result of a transformation that moves no code to another line. */
function sameLines(code) {
  return { code, map: null };
}

/** This CommonJS module exports a Buffer. The bundler would define a getter for each of its bytes, which slows each start of a node. */
function llhttpAsModule(id) {
  if (!id.endsWith(join("llhttp", "llhttp-wasm.js"))) return null;
  return `export default Buffer.from("${createRequire(import.meta.url)(id).toString("base64")}", "base64");`;
}

function unpackWhenRead(code, id) {
  const read = PACKAGE_FILES.find(({ reader }) => reader && withSlashes(id).endsWith(reader));
  if (!read) return null;
  if (!code.includes(read.call)) throw new Error(`${id} no longer reads its file by ${read.call}`);
  return sameLines(code.replace(read.call, `require("zlib").brotliDecompressSync(${read.call})`));
}

/** The bundler follows calls of `require` only if the module hasn't declared that name itself. */
function bundleWhatIsRequired(code, id) {
  if (!id.endsWith(join("src", "db", "schemas", "ajv.ts"))) return null;
  const made = 'import { requireAjv as require } from "../../package.ts";';
  if (!code.includes(made)) throw new Error(`${id} no longer has the line ${made}`);
  return sameLines(code.replace(made, ""));
}

/** WebAssembly without the names of its functions. Only stack traces of a trap show them, and they take 70 kB of the package. */
function withoutCustomSections(wasm) {
  const kept = [wasm.subarray(0, 8)];
  for (let start = 8; start < wasm.length;) {
    // A section is its kind, its size in LEB128, and its content. Kind 0 is a custom section.
    let [end, sizeBytes] = [start + 1, 0];
    for (let scale = 1, more = true; more; scale *= 128) {
      sizeBytes += (wasm[end] & 127) * scale;
      more = wasm[end++] >= 128;
    }
    end += sizeBytes;
    if (wasm[start] !== 0) kept.push(wasm.subarray(start, end));
    start = end;
  }
  const stripped = Buffer.concat(kept);
  if (!WebAssembly.validate(stripped)) throw new Error("without its custom sections, the file is no WebAssembly");
  return stripped;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await updateBundle();
