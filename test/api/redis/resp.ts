// The client's side of RESP, for tests. It shares no code with the product. Strings have one character for each byte.

export function encodeCommand(words: readonly string[]): Buffer {
  return Buffer.from(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`, "latin1");
}

/** A status keeps its `+`, an error its `-`, and the simple types of RESP 3 their signs. An integer is a number if it is safe. */
export type Value = null | string | number | bigint | Value[] | Set<Value> | Map<Value, Value>;

/** The reply at this position, and the position after it. Null if it is incomplete. */
export function decodeReply(text: string, at = 0): [Value, number] | null {
  const end = text.indexOf("\r\n", at);
  if (end < 0) return null;
  const [type, line] = [text[at], text.slice(at + 1, end)];
  let next = end + 2;
  if (type && "+-,#(".includes(type)) return [type + line, next];
  if (type === ":") return [Number.isSafeInteger(Number(line)) ? Number(line) : BigInt(line), next];
  if (type === "_" || line === "-1") return [null, next];
  const length = Number(line);
  if (type === "$" || type === "=")
    return text.length < next + length + 2 ? null : [text.slice(next, next + length), next + length + 2];
  if (type !== "*" && type !== ">" && type !== "~" && type !== "%")
    throw new Error(`not a reply: ${text.slice(at, end)}`);
  const items: Value[] = [];
  while (items.length < (type === "%" ? 2 * length : length)) {
    const item = decodeReply(text, next);
    if (!item) return null;
    items.push(item[0]);
    next = item[1];
  }
  if (type === "%") return [new Map(items.flatMap((key, i) => (i % 2 ? [] : [[key, items[i + 1] ?? null]]))), next];
  return [type === "~" ? new Set(items) : items, next];
}

/** Matches replies to the commands that wait for them. */
export class Conversation {
  isClosed = false;
  /** What has arrived while no command was waiting, such as the messages of pub/sub. */
  readonly pushed: Value[] = [];
  readonly #write: (bytes: Uint8Array) => void;
  readonly #waiting: ((reply: Value) => void)[] = [];
  #input = "";

  constructor(write: (bytes: Uint8Array) => void) {
    this.#write = write;
  }

  /** @param command its words, or a text with spaces between them */
  send(command: string | readonly string[]): Promise<Value> {
    return this.sendBytes(encodeCommand(typeof command === "string" ? command.split(" ") : command));
  }

  /** Sends all commands before it waits, and resolves with their replies. */
  pipeline(...commands: (string | readonly string[])[]): Promise<Value[]> {
    return Promise.all(commands.map((command) => this.send(command)));
  }

  /** Resolves with the next reply, or with `closed`. */
  sendBytes(bytes: Uint8Array): Promise<Value> {
    if (this.isClosed) return Promise.resolve("closed");
    this.#write(bytes);
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  onData(bytes: Uint8Array): void {
    this.#input += Buffer.from(bytes).toString("latin1");
    for (let reply = decodeReply(this.#input); reply; reply = decodeReply(this.#input)) {
      this.#input = this.#input.slice(reply[1]);
      const resolve = this.#waiting.shift();
      if (resolve) resolve(reply[0]);
      else this.pushed.push(reply[0]);
    }
  }

  onClose(): void {
    this.isClosed = true;
    for (const resolve of this.#waiting.splice(0)) resolve("closed");
  }
}
