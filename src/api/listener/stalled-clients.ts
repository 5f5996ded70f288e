import type { Env, Timer } from "../../runtime/env/env.ts";

// Takes the memory of a response back from a client that has stopped reading, so that it can't starve the clients that keep up.

/** A client that reads nothing for this long loses its response, if the node has refused work for lack of memory in that time. */
export const STALLED_MS = 10_000;
/** The size of the pieces in which a response is sent. A stalled client's connection keeps one of them. */
export const PIECE_BYTES: number = 2 ** 16;

type StallEnv = Pick<Env, "timers" | "account">;

/** Watches a client that has something to read. Cancel the watch when the client has read it. */
export function watchForStall({ timers, account }: StallEnv, drop: () => void): Timer {
  const before = account.refusals;
  const check = (): void => {
    if (account.refusals > before) drop();
    else timer = timers.after(STALLED_MS, check);
  };
  let timer = timers.after(STALLED_MS, check);
  return { cancel: () => timer.cancel() };
}

export interface Sink {
  send(piece: Uint8Array): void;
  close(): void;
}

/** The source of a response that holds memory until it is sent. */
export interface HeldSource {
  /** Sends the next piece, or closes the body, or both. */
  pull(sink: Sink): Promise<void>;
  /** Called once, however the response ends. */
  release(): void;
}

/** A body that releases its source when the body is complete, has failed or is cancelled, and when its client stalls. */
export function heldBody(env: StallEnv, given: HeldSource): ReadableStream<Uint8Array> {
  // The stream lives as long as its connection, so only this variable may refer to the source.
  let source: HeldSource | null = given;
  const end = (): void => {
    watch.cancel();
    source?.release();
    source = null;
  };
  // A body that is discarded unread is never cancelled.
  let watch: Timer = env.timers.after(STALLED_MS, end);
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        watch.cancel();
        if (!source) throw new Error("the client has stalled, and the node needed the memory of its response");
        const close = (): void => {
          end();
          controller.close();
        };
        try {
          await source.pull({ send: (piece) => controller.enqueue(piece), close });
          if (source) watch = watchForStall(env, end);
        } catch (error) {
          end();
          throw error;
        }
      },
      cancel: end,
    },
    { highWaterMark: 0 },
  );
}
