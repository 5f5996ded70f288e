import { serialize } from "pg-protocol";
import { FrontendMessageReader } from "../../../src/api/postgres/frontend-messages.ts";
import { SessionMemory } from "../../../src/api/postgres/memory.ts";
import { Session, type SessionParts } from "../../../src/api/postgres/session.ts";
import type { QueriesApi } from "../../../src/db/sql/api.ts";
import { sizesOf } from "../../../src/kernel/memory-sizes.ts";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";

/** What a server says about the last column of a statement's first row. */
export interface Cell {
  name?: string;
  oid?: number;
  paramOids?: number[];
  value?: Buffer | null;
  /** The SQLSTATE of an error. */
  state?: string;
}

/** A client that shows values as bytes. node-postgres reads those in binary format as UTF-8, which changes them. */
export class WireClient {
  readonly #session: Session;
  readonly #messages = new FrontendMessageReader();

  private constructor(queries: QueriesApi) {
    this.#messages.hasBegun = true;
    const write = (bytes: Uint8Array): void => this.#messages.push(bytes);
    this.#session = new Session({ ...unlimited(), queries, login: null, reads: () => null, write, end() {} });
  }

  static async open(queries: QueriesApi): Promise<WireClient> {
    const client = new WireClient(queries);
    await client.#exchange([serialize.startup({ user: "me" })]);
    return client;
  }

  simple(text: string): Promise<Cell> {
    return this.#exchange([serialize.query(text)]);
  }

  /** Has a named statement described before it runs, and asks for the binary format. Parameters that are Buffers go in it, too. */
  described(text: string, values: (string | Buffer)[] = []): Promise<Cell> {
    return this.#exchange([
      serialize.close({ type: "S", name: "s" }),
      serialize.parse({ name: "s", text }),
      serialize.describe({ type: "S", name: "s" }),
      serialize.bind({ statement: "s", values, binary: true }),
      serialize.execute(),
      serialize.sync(),
    ]);
  }

  async #exchange(messages: readonly Buffer[]): Promise<Cell> {
    await this.#session.take(Buffer.concat(messages));
    const cell: Cell = {};
    for (let next = this.#messages.next(); next; next = this.#messages.next()) {
      if (next.type === "t") cell.paramOids = Array.from({ length: next.body.int16() }, () => next.body.int32());
      else if (next.type === "T")
        for (let left = next.body.int16(); left > 0; left--) {
          cell.name = next.body.cstring();
          cell.oid = next.body.bytes(18).readInt32BE(6);
        }
      else if (next.type === "D" && cell.value === undefined)
        for (let left = next.body.int16(); left > 0; left--) {
          const length = next.body.int32();
          cell.value = length < 0 ? null : next.body.bytes(length);
        }
      else if (next.type === "E")
        while (cell.state === undefined) cell.state = /^C(.*)/.exec(next.body.cstring())?.[1] as string;
    }
    return cell;
  }
}

/** The parts of a session that has ample memory, and never waits for its client. */
export function unlimited(): Pick<SessionParts, "memory" | "room"> {
  return { memory: new SessionMemory(new MemoryAccount(sizesOf())), room: async () => true };
}
