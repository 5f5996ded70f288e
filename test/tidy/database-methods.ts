import { codeOnly, importsOf, type Source } from "./tree.ts";

const DATABASE = "src/db/database.ts";
const FIELD = /^ {2}readonly (\w+): (\w+);$/gm;
const PUBLIC_METHOD = /^ {2}(?:async \*?|get |readonly )?(?!constructor)(\w+)(?=[(<]|: typeof )/gm;

/** The methods of the parts of `Database` that the product never calls, as `part.method`. This is a text search. A call is `part.method`
 *  (or the same on a field that holds the part), `this.method` in the part's own file, or `.method` in a file that names the part's class. */
export function uncalledMethods(product: readonly Source[]): string[] {
  const files = product
    .filter(({ path }) => /^src\/(?:db|node|api(?!\/console))\//.test(path))
    // A replica has parts with the same names.
    .map(({ path, text }) => ({ path, text: codeOnly(text).replace(/\breplica\.\w+\.\w+/g, "") }));
  const database = product.find(({ path }) => path === DATABASE) as Source;
  const imported = importsOf(database).map(({ target }) => target);
  return [...database.text.matchAll(FIELD)].flatMap(([, part, type]) => {
    const declaration = new RegExp(`^export class ${type} [^]*?^}`, "m");
    const own = files.find(({ path, text }) => imported.includes(path) && declaration.test(text));
    if (!own) throw new Error(`${DATABASE} imports no class ${type}`);
    const assigned = new RegExp(`\\w+(?= = [\\w.#]*\\bdb\\.${part};)`, "g");
    const names = [
      part,
      ...files.flatMap(({ text }) => (text.includes(`db.${part};`) && text.match(assigned)) || []),
    ].join("|");
    const callers = files.map((file) => ({
      text: file.text,
      receiver: file === own ? "this" : new RegExp(`\\b${type}\\b`).test(file.text) ? "" : `\\b(?:${names})\\s*`,
    }));
    const methods = [...(declaration.exec(own.text)?.[0] ?? "").matchAll(PUBLIC_METHOD)].map(([, name]) => name);
    return methods
      .filter((name) => !callers.some(({ text, receiver }) => new RegExp(`${receiver}\\.${name}\\b`).test(text)))
      .map((name) => `${part}.${name}`);
  });
}
