import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "vitest";

/** Where .ci/clients.mjs finds them. */
const FOLDER = fileURLToPath(new URL("../../dist/clients", import.meta.url));

export interface Client {
  /** Whose clients these are, such as "Postgres": a part of docs/protocols/clients.md. */
  readonly of: string;
  readonly name: string;
  /** The test files that try it, where these are several: the page changes its line only when each of them has run. */
  readonly triedIn?: readonly string[];
  /** True for a client of a gateway, which stands in for another server: the page then also says what differs from that server. */
  readonly isOfGateway?: true;
}

/** What somebody else's client can do here, as one test file saw it. .ci/clients.mjs makes docs/protocols/clients.md of all records. */
export class ClientRecord {
  readonly #client: Client;
  readonly #works = new Set<string>();
  readonly #lacks = new Set<string>();
  readonly #differs = new Set<string>();
  /** Null where the client isn't installed: its line in the page stays as it is. */
  version: string | null;

  constructor(client: Client, version: string | null = null) {
    this.#client = client;
    this.version = version;
    // Vitest calls no hook of a file whose tests are all skipped.
    this.#write();
  }

  /** To be called behind the check, which throws when it doesn't. @param what as the page says it */
  works(what: string): void {
    this.#works.add(what);
    this.#write();
  }

  /** To be called behind a check that the client gets a clear refusal. */
  lacks(what: string): void {
    this.#lacks.add(what);
    this.#write();
  }

  /** To be called behind a check of something that the original server does in another way. */
  differs(what: string): void {
    this.#differs.add(what);
    this.#write();
  }

  #write(): void {
    const { of, name } = this.#client;
    // Test files run side by side: each writes a file of its own.
    const file = basename(expect.getState().testPath ?? "", ".test.ts");
    const { triedIn = [file] } = this.#client;
    if (!triedIn.includes(file)) throw new Error(`${file} tries ${name}, and isn't in the list of files that do`);
    const seen = { works: [...this.#works], lacks: [...this.#lacks] };
    const differs = this.#client.isOfGateway && [...this.#differs];
    const record = { of, name, triedIn, file, version: this.version, ...seen, differs };
    mkdirSync(FOLDER, { recursive: true });
    writeFileSync(join(FOLDER, `${of}-${name}-${file}.json`.replaceAll(/[^\w.-]/g, "_")), JSON.stringify(record));
  }
}

/** The version of an installed package. */
export function versionOf(name: string): string {
  const manifest = new URL(`../../node_modules/${name}/package.json`, import.meta.url);
  return (JSON.parse(readFileSync(manifest, "utf8")) as { version: string }).version;
}
