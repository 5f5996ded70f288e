import { InputError } from "../../kernel/assert.ts";

// Why the writer refuses a write of a unique key (write/unique-keys.ts).

/** For a kind of write that unique keys don't allow. */
export function uniqueKeyRefusal(why: string): InputError {
  return new InputError("unique-key", why);
}

export class NoUniqueRecord extends InputError {
  constructor() {
    super(
      "unique-key",
      'this key is unique, and has no record to update. To create the record, send an HTTP request for this key alone, with `If-None-Match: *` (in the client: `onlyIf: "absent"`). A batch, a script or another protocol can\'t create it',
    );
  }
}

export class ReplacedRecord extends InputError {
  constructor() {
    super(
      "record-replaced",
      "this key is unique, and the write is not based on its current record, which may have been created after a delete: read the record again",
    );
  }
}

/** A step of a contest came too late. Its contender starts again, so no client gets this error. */
export class Outbid extends InputError {
  constructor() {
    super("contended", "another request is creating this key");
  }
}
