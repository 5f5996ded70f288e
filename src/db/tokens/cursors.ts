import { Signer, type SigningKey, VERSION } from "./signer.ts";

// Cursors: tokens with which a client asks for the next page of a listing.

/** The longest cursor: it holds a bucket, and a key of up to 1,024 bytes. */
const MAX_CURSOR_CHARS = 2_048;

const BAD_CURSOR = "this cursor does not belong to this listing: start again without one";

export class CursorTokens {
  readonly #signer: Signer;

  constructor(key: SigningKey) {
    this.#signer = new Signer(key, "cursor", BAD_CURSOR);
  }

  /** A token for the position where a listing continues. `scope` says what is listed: the cursor of another listing is refused. */
  issue(scope: string, after: readonly string[]): string {
    const token = this.#signer.draft(scope);
    token.out.u8(VERSION).uint(after.length);
    for (const part of after) token.out.text(part);
    return this.#signer.sign(token);
  }

  open(scope: string, text: string): string[] {
    const input = this.#signer.open(scope, text, MAX_CURSOR_CHARS);
    const parts = Array.from({ length: input.count(1) }, () => input.text());
    input.end();
    return parts;
  }
}
