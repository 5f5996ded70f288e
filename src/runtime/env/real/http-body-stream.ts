import type { IncomingMessage, Server, ServerResponse } from "node:http";

/** The answers to requests whose clients wait for `100 Continue`. */
const waiting = new WeakMap<object, ServerResponse>();

/** Holds back `100 Continue` until `partsOf` is read. So a client that is refused has not sent its body in vain. */
export function continueLate(server: Server): void {
  server.on("checkContinue", (incoming: IncomingMessage, outgoing: ServerResponse) => {
    // Nobody reads an empty body, and Node ends a connection that was not told to continue.
    if (incoming.headers["content-length"] === "0") outgoing.writeContinue();
    else waiting.set(incoming, outgoing);
    server.emit("request", incoming, outgoing);
  });
}

/** A body in the parts in which it comes. The stream of a Request would copy each of them. */
export async function* partsOf(incoming: IncomingMessage): AsyncGenerator<Uint8Array> {
  const outgoing = waiting.get(incoming);
  if (outgoing?.headersSent === false) outgoing.writeContinue();
  // A reader that gives up has still to answer, so the connection stays.
  for await (const { buffer, byteOffset, length } of incoming.iterator({ destroyOnReturn: false }))
    yield new Uint8Array(buffer, byteOffset, length);
}
