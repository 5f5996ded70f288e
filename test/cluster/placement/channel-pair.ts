import { type Channel, Channels } from "../../../src/runtime/transport/channels.ts";
import { decodeBody, encodeBody } from "../../../src/runtime/transport/frames.ts";
import type { Link } from "../../../src/runtime/transport/link.ts";
import { realSetImmediate } from "../../sim/guards.ts";

/** As much of a link as channels use. Its notes wait until somebody passes them on. */
export class HeldLink {
  isClosed = false;
  readonly notes: Uint8Array[] = [];

  send(_: number, body: unknown): void {
    this.notes.push(new Uint8Array(encodeBody(body)));
  }

  channels(onOpen: ((kind: string, channel: Channel) => void) | null): Channels {
    return new Channels(this as unknown as Link, onOpen);
  }
}

/** Both sides of one link. */
export class ChannelPair {
  readonly out: HeldLink = new HeldLink();
  readonly back: HeldLink = new HeldLink();
  /** The channels that the answering side was given. */
  readonly taken: Channel[] = [];
  readonly asking: Channels = this.out.channels(null);
  readonly answering: Channels = this.back.channels((_, channel) => this.taken.push(channel));

  /** Delivers what both sides have sent, and lets those go on who waited for it. */
  async pass(): Promise<void> {
    for (const note of this.out.notes.splice(0)) this.answering.note(decodeBody(note));
    for (const note of this.back.notes.splice(0)) this.asking.note(decodeBody(note));
    await new Promise((resolve) => realSetImmediate(resolve));
  }
}
