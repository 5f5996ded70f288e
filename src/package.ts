import { existsSync, readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join } from "node:path";
import { brotliDecompressSync } from "node:zlib";

// Finds the files that ship with the code, both in a checkout and in the installed package. The code itself may be in src/,
// dist/src/, dist/bundle/ or dist/package/.

const manifest = createRequire(import.meta.url).resolve("starlingdb/package.json");

/** The folder of package.json. */
export const PACKAGE_ROOT: string = dirname(manifest);

/** True if the running code is what `npm pack` ships, and not another build of a checkout. */
export const IS_PACKAGE_BUILD: boolean = import.meta.dirname === join(PACKAGE_ROOT, "dist/package");

/** Written beside the built code (bin/build-id.mjs). Missing if nothing was built, or if the sources have no git history. */
const buildId = join(import.meta.dirname, "build-id");

/** The release from package.json, and the build: `0.2.0+20270105.1a2b3c4`. The part after the `+` doesn't make a version older or
 *  newer. */
export const VERSION: string = [
  JSON.parse(readFileSync(manifest, "utf8")).version,
  ...(existsSync(buildId) ? [readFileSync(buildId, "utf8")] : []),
].join("+");

/** The suffix of files that are compressed with Brotli. They are a sixth smaller than with the package's gzip. */
const PACKED = ".br";

/** A file of `assets/`. The installed package has it beside its code (bin/bundle.mjs). */
export function readAsset(name: string): Buffer {
  const packed = join(import.meta.dirname, name + PACKED);
  return read(existsSync(packed) ? packed : join(PACKAGE_ROOT, "assets", name));
}

function read(path: string): Buffer {
  return path.endsWith(PACKED) ? brotliDecompressSync(readFileSync(path)) : readFileSync(path);
}

/** The pages of a folder as bin/pages.mjs built them, by `folder/name`. Empty in a checkout without a build. */
export function readPages(folder: "console" | "examples"): [string, Uint8Array][] {
  const path = join(PACKAGE_ROOT, "dist/pages", folder);
  const names = existsSync(path) ? readdirSync(path) : [];
  return names.map((name) => [`${folder}/${basename(name, PACKED)}`, read(join(path, name))]);
}

/** The Lua engine for Redis scripts. A bundle has it beside its code, compressed (bin/program.mjs). */
export function readLuaWasm(): Buffer {
  const packed = join(import.meta.dirname, "redis_lua.wasm");
  if (existsSync(packed)) return brotliDecompressSync(readFileSync(packed));
  return readFileSync(join(dirname(createRequire(import.meta.url).resolve("lua-redis-wasm")), basename(packed)));
}

/** Loads a part of Ajv synchronously, in a checkout. The installed package has Ajv in its bundle. */
export function requireAjv(name: "ajv" | "ajv/dist/2020.js" | "ajv-formats"): ReturnType<NodeJS.Require> {
  return createRequire(import.meta.url)(name);
}
