import type { Stream, StreamHandlers } from "../../src/runtime/env/env.ts";
import { FrameReader, type Hello } from "../../src/runtime/transport/frames.ts";

/** Of a node that speaks this version, and proves nothing. */
export const HELLO: Hello = {
  cluster: "c",
  proof: new Uint8Array(16),
  node: "us",
  region: "us",
  traffic: "delta",
  partitionBits: 6,
  protocol: { min: 1, max: 1 },
  epoch: 0,
  features: [],
};

/** The other end of a peer's stream, moved by hand. */
export class Caller implements Stream {
  readonly remote = { host: "10.1.0.2", port: 7003 };
  queuedBytes = 0;
  readonly heard: { type: number; body: unknown }[] = [];
  isClosed = false;
  readonly #reader = new FrameReader();
  #handlers: StreamHandlers | null = null;

  open(handlers: StreamHandlers): void {
    this.#handlers = handlers;
  }

  write(bytes: Uint8Array): void {
    for (const { type, body } of this.#reader.push(bytes)) this.heard.push({ type, body });
  }

  pause(): void {}

  close(): void {
    this.isClosed = true;
  }

  sends(bytes: Uint8Array): void {
    this.#handlers?.onData(bytes);
  }
}
