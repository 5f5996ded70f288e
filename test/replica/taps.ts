import type { Env, Stream } from "../../src/runtime/env/env.ts";
import { FrameReader, helloBody, parseBody, type Traffic } from "../../src/runtime/transport/frames.ts";

/** A connection that a node opened to a peer. */
export interface Tap {
  readonly from: string;
  readonly to: string;
  readonly traffic: Traffic;
  receivedBytes: number;
  /** As when somebody in between forgets the connection. */
  reset(): void;
}

/** Looks at the connections that nodes open, and can reset them. */
export class Taps {
  readonly all: Tap[] = [];
  /** Called with what came, before the node gets it. */
  onData: (tap: Tap) => void = () => {};
  /** Whose first bytes are followed by their end in the same turn of the loop. */
  endsAtOnce: (tap: Tap) => boolean = () => false;

  /** To be a node's Env. */
  envOf = (env: Env, name: string): Env => {
    // Nothing is compressed: tests look at what travels, and count its bytes.
    const { network, packing: _, ...others } = env;
    const connect = async (...to: Parameters<typeof network.connect>): Promise<Stream> =>
      this.#tap(await network.connect(...to), name);
    const unchanged = {
      bindDatagrams: network.bindDatagrams.bind(network),
      listen: network.listen.bind(network),
      serveHttp: network.serveHttp.bind(network),
      resolve: network.resolve.bind(network),
      resolveServices: network.resolveServices.bind(network),
      httpGet: network.httpGet.bind(network),
    };
    return { ...others, network: { ...unchanged, connect } };
  };

  #tap(stream: Stream, from: string): Stream {
    let tap: Tap | null = null;
    return {
      remote: stream.remote,
      get queuedBytes() {
        return stream.queuedBytes;
      },
      open: (handlers) =>
        stream.open({
          ...handlers,
          onClose: (reason) => handlers.onClose(reason),
          onData: (bytes) => {
            if (tap) {
              tap.receivedBytes += bytes.length;
              this.onData(tap);
            }
            handlers.onData(bytes);
            if (tap && this.endsAtOnce(tap)) {
              handlers.onClose("reset");
              stream.close();
            }
          },
        }),
      write: (bytes) => {
        const [hello] = tap ? [] : new FrameReader().push(bytes);
        if (hello) {
          const { traffic } = parseBody(helloBody, hello.body);
          tap = { from, to: stream.remote.host, traffic, receivedBytes: 0, reset: () => stream.close() };
          this.all.push(tap);
        }
        stream.write(bytes);
      },
      pause: (paused) => stream.pause(paused),
      close: () => stream.close(),
    };
  }
}
