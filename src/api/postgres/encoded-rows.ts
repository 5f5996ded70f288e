import type { QueryResult } from "../../db/api.ts";
import { PIECE_BYTES } from "../listener/stalled-clients.ts";
import { row } from "./backend-messages.ts";
import type { Tally } from "./memory.ts";
import type { Statement } from "./statement.ts";
import { encode } from "./types.ts";

/** Rows as messages, counted until the client has read them. All rows are encoded before the first one is sent. So if a value doesn't
 *  fit its column, or the rows don't fit into memory, the statement fails instead of sending half a result. */
export class EncodedRows {
  readonly #pieces: Buffer[] = [];
  readonly #tally: Tally;

  constructor(rows: QueryResult["rows"], fields: ReturnType<Statement["fields"]>, tally: Tally) {
    this.#tally = tally;
    let messages: Buffer[] = [];
    let bytes = 0;
    try {
      for (const [at, values] of rows.entries()) {
        const message = row(fields.map(({ told: type, isBinary }, i) => encode(values[i] ?? null, type, isBinary)));
        messages.push(message);
        bytes += message.length;
        if (bytes < PIECE_BYTES && at < rows.length - 1) continue;
        tally.change(bytes);
        this.#pieces.push(Buffer.concat(messages));
        [messages, bytes] = [[], 0];
      }
    } catch (error) {
      for (const { length } of this.#pieces) tally.change(-length);
      throw error;
    }
  }

  /** Resolves when the client has read nearly all rows, or is gone. */
  async send(write: (bytes: Uint8Array) => void, room: () => Promise<boolean>): Promise<void> {
    for (let piece = this.#pieces.shift(); piece; piece = this.#pieces.shift()) {
      write(piece);
      await room();
      this.#tally.change(-piece.length);
    }
  }
}
