import { z } from "zod";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, EMPTY_BYTES } from "../../kernel/bytes.ts";
import { Signal } from "../async/signal.ts";
import { bytes, count, FRAME, parseBody, text } from "./frames.ts";
import { type Link, LinkError } from "./link.ts";

// Multiplexing with flow control: many conversations on one link. The node that dialled opens each channel, and both sides send messages
// on it. A sender waits while its receiver has too much unread, so a slow reader holds up only its own channel.

/** Unread bytes of a channel at which its sender waits. More: faster over long distances; less: less memory for slow readers. */
const WINDOW_BYTES = 2 ** 19;
/** The other side reports what it has read in steps of this size. */
export const REPORT_BYTES: number = WINDOW_BYTES / 4;
/** The longest part of a message in one frame. Other channels can send between two parts. */
const PART_BYTES = 2 ** 17;
/** Unread bytes at which a channel is closed, because its sender ignores flow control. One message may be this long. */
export const UNREAD_BYTES_MAX: number = 2 ** 26;
/** The overhead that is charged for each message, so that empty messages have a limit too. */
const MESSAGE_BYTES = 256;
export const CHANNELS_MAX = 16_384;

export interface Message {
  /** Plain data that says what the message is. */
  readonly head?: unknown;
  readonly bytes?: Uint8Array | undefined;
  /** Nothing follows in this direction. The responder's last message ends the channel. */
  readonly isLast?: boolean | undefined;
}

const noteBody = z.object({
  id: count,
  /** Only in a channel's first note: the kind of conversation. */
  opens: text.optional(),
  head: z.unknown().optional(),
  bytes: bytes.optional(),
  /** The message continues in the next note. */
  isCut: z.boolean().optional(),
  isLast: z.boolean().optional(),
  /** The receiver has read this many more bytes. */
  read: count.optional(),
  closed: text.optional(),
  isRefusal: z.boolean().optional(),
});
type Note = z.infer<typeof noteBody>;

/** The other side refused the channel without executing any of the request. The message is a slug for the reason. */
export class ChannelRefused extends LinkError {}

export class Channel {
  readonly #write: (note: Omit<Note, "id">) => void;
  readonly #forget: () => void;
  readonly #isResponder: boolean;
  readonly #unread: Message[] = [];
  #parts: Uint8Array[] = [];
  #unreadBytes = 0;
  #readBytes = 0;
  #sentBytes = 0;
  #end: LinkError | null = null;
  readonly #changed = new Signal();
  /** Called once, when the channel has ended for whatever reason. */
  onEnd: () => void = () => {};
  /** Called with the bytes that wait for the reader when they may have changed, and with 0 once the channel has ended. */
  onUnread: ((bytes: number) => void) | null = null;

  constructor(write: (note: Omit<Note, "id">) => void, forget: () => void, isResponder: boolean) {
    this.#write = write;
    this.#forget = forget;
    this.#isResponder = isResponder;
  }

  get isEnded(): boolean {
    return this.#end !== null;
  }

  /** Bytes that were sent, and that the other side has not read yet. */
  get queuedBytes(): number {
    return this.#sentBytes;
  }

  /** Does nothing once the channel has ended. A bulk sender should await `room` between messages. */
  send({ head, bytes: all = EMPTY_BYTES, isLast }: Message): void {
    if (this.#end) return;
    this.#sentBytes += all.length + MESSAGE_BYTES;
    let at = 0;
    for (; all.length - at > PART_BYTES; at += PART_BYTES)
      this.#write({ bytes: all.subarray(at, at + PART_BYTES), isCut: true });
    this.#write({ head, bytes: all.subarray(at), isLast });
    if (isLast && this.#isResponder) this.ended(new LinkError("the answer is complete"));
  }

  /** Resolves when the other side has read enough. Rejects with LinkError once the channel has ended. */
  async room(): Promise<void> {
    while (!this.#end && this.#sentBytes >= WINDOW_BYTES) await this.#changed.wait();
    if (this.#end) throw this.#end;
  }

  /** Rejects with LinkError if the channel has ended and all its messages were read. */
  async next(): Promise<Message> {
    for (;;) {
      const message = this.#unread.shift();
      if (message) return this.#markRead(message);
      if (this.#end) throw this.#end;
      await this.#changed.wait();
    }
  }

  close(reason: string): void {
    if (!this.#end) this.#write({ closed: reason.slice(0, 1_000) });
    this.ended(new LinkError(reason));
  }

  /** Closes the channel, and reports to the other side that the request was not executed. */
  refuse(slug: string): void {
    if (!this.#end) this.#write({ closed: slug, isRefusal: true });
    this.ended(new LinkError(slug));
  }

  /** Handles a note from the other side. */
  take(note: Note): void {
    const { head, bytes: part = EMPTY_BYTES, isLast, read, closed } = note;
    if (closed !== undefined) this.ended(note.isRefusal ? new ChannelRefused(closed) : new LinkError(closed));
    else if (read !== undefined) this.#sentBytes = Math.max(0, this.#sentBytes - read);
    else {
      this.#unreadBytes += part.length + (note.isCut && part.length > 0 ? 0 : MESSAGE_BYTES);
      if (this.#unreadBytes > UNREAD_BYTES_MAX + WINDOW_BYTES) this.close("the other side sends more than is read");
      else if (note.isCut) this.#parts.push(part);
      else {
        this.#unread.push({
          head,
          bytes: this.#parts.length === 0 ? part : concatBytes([...this.#parts, part]),
          isLast,
        });
        this.#parts = [];
        if (isLast && !this.#isResponder) this.ended(new LinkError("the answer is complete"));
      }
    }
    this.#reportUnread();
    this.#changed.notify();
  }

  /** To be called when nothing can be sent or received any more. */
  ended(why: LinkError): void {
    if (this.#end) return;
    this.#end = why;
    this.#forget();
    this.#reportUnread();
    this.#changed.notify();
    this.onEnd();
  }

  #reportUnread(): void {
    this.onUnread?.(this.#end ? 0 : this.#unreadBytes);
  }

  #markRead(message: Message): Message {
    const size = (message.bytes?.length ?? 0) + MESSAGE_BYTES;
    this.#unreadBytes -= size;
    this.#readBytes += size;
    this.#reportUnread();
    if (this.#readBytes >= REPORT_BYTES && !this.#end) {
      this.#write({ read: this.#readBytes });
      this.#readBytes = 0;
    }
    return message;
  }
}

/** The channels of one link. */
export class Channels {
  readonly #link: Link;
  readonly #onOpen: ((kind: string, channel: Channel) => void) | null;
  readonly #open = new Map<number, Channel>();
  #lastId = 0;

  /** @param onOpen takes the channels that the other side opens; null on the side that dialled */
  constructor(link: Link, onOpen: ((kind: string, channel: Channel) => void) | null) {
    this.#link = link;
    this.#onOpen = onOpen;
  }

  get size(): number {
    return this.#open.size;
  }

  /** The other side learns of the channel with its first message. Throws ChannelRefused if the link is closed or full. */
  open(kind: string): Channel {
    if (this.#link.isClosed) throw new ChannelRefused("link-closed");
    if (this.#open.size >= CHANNELS_MAX) throw new ChannelRefused("overloaded");
    return this.#make(++this.#lastId, kind);
  }

  #make(id: number, kind?: string): Channel {
    let opens = kind;
    const write = (note: Omit<Note, "id">): void => {
      this.#link.send(FRAME.note, opens === undefined ? { id, ...note } : { id, opens, ...note });
      opens = undefined;
    };
    const channel = new Channel(write, () => this.#open.delete(id), this.#onOpen !== null);
    this.#open.set(id, channel);
    return channel;
  }

  /** Throws InputError if the note is malformed. A note for a channel that has ended here is dropped. */
  note(body: unknown): void {
    const note = parseBody(noteBody, body);
    if (note.opens === undefined) {
      this.#open.get(note.id)?.take(note);
      return;
    }
    if (!this.#onOpen || this.#open.has(note.id)) throw new InputError("bad-frame", "this channel can't be opened");
    const isFull = this.#open.size >= CHANNELS_MAX;
    const channel = this.#make(note.id);
    channel.take(note);
    if (isFull) channel.refuse("overloaded");
    else this.#onOpen(note.opens, channel);
  }

  closed(reason: string): void {
    for (const channel of [...this.#open.values()]) channel.ended(new LinkError(`the link closed: ${reason}`));
  }
}
