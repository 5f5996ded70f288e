import type { Ask } from "./transport.ts";

// The pause after a stream has ended: a second at most, and different for each client.
const PAUSE_MS = 1_000;
// The pause doubles up to this while the client has no token that nodes accept.
const PAUSE_MAX_MS = 30_000;
// The same while its person lacks the rights. She may be looking at the screen when her invitation comes.
const REFUSED_PAUSE_MAX_MS = 10_000;
// Nodes send a sign of life every 15 s.
const SILENT_MS = 40_000;

export interface Sender {
  send(ask: Ask): Promise<Response>;
}

/** Returns the lines of a stream. If the stream ends, the client asks for it again at the next node.
 *  @param onError hears why the stream waits: for a valid token, or for a node that answers. Without it, a refused token ends
 *  the stream, and so does a token function that keeps throwing. */
export async function* lastingLines(
  sender: Sender,
  ask: () => Ask,
  onError?: (error: Error) => void,
): AsyncGenerator<string, void> {
  let isAway = false;
  for (let pauseMs = PAUSE_MS; ; ) {
    const one = ask();
    const { signal } = one;
    if (signal?.aborted) return;
    const end = new AbortController();
    const stop = (): void => end.abort();
    signal?.addEventListener("abort", stop);
    let hasBegun = false;
    try {
      const { body } = await sender.send({ ...one, signal: end.signal, isStream: true, onOtherRights: stop });
      [pauseMs, hasBegun, isAway] = [PAUSE_MS, true, false];
      if (body) yield* linesOf(body);
    } catch (error) {
      const { status = 0, slug } = error as { status?: number; slug?: string };
      if (status === 401 && (onError || (slug === "no-token" && pauseMs < PAUSE_MAX_MS))) {
        pauseMs = Math.min(PAUSE_MAX_MS, 2 * pauseMs);
        onError?.(error as Error);
      } else if (status >= 400 && status < 500) {
        // What a node refuses, it refuses again.
        throw error;
      } else if (!hasBegun && !isAway && !end.signal.aborted) {
        // A stream that has begun and breaks mostly goes on at once, at the next node.
        isAway = true;
        onError?.(error as Error);
      }
    } finally {
      signal?.removeEventListener("abort", stop);
      stop();
    }
    await pause(pauseMs - PAUSE_MS * Math.random(), signal);
  }
}

/** Follows a stream for a screen. If nodes refuse it, `onRefused` must empty the screen, and the stream is asked for again: the person may
 *  get the rights, or another one may sign in. Rejects with any other error. */
export async function despiteRefusals(
  follow: () => Promise<void>,
  onRefused: (error: Error) => void,
  signal: AbortSignal,
): Promise<void> {
  for (let pauseMs = PAUSE_MS; !signal.aborted; pauseMs = Math.min(REFUSED_PAUSE_MAX_MS, 2 * pauseMs))
    try {
      return await follow();
    } catch (error) {
      // To a person without rights, a table doesn't exist.
      const { status, message } = error as Error & { status?: number };
      if (status !== 403 && !/no such table/.test(message)) throw error;
      onRefused(error as Error);
      await pause(pauseMs - (PAUSE_MS * Math.random()) / 2, signal);
    }
}

function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", end);
  });
}

async function* linesOf(body: ReadableStream<Uint8Array>): AsyncGenerator<string, void> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  const end = (): Promise<void> => reader.cancel().catch(() => {}); // it ended by itself
  let text = "";
  try {
    for (;;) {
      const silent = setTimeout(end, SILENT_MS);
      const { done, value } = await reader.read().finally(() => clearTimeout(silent));
      if (done) return;
      text += decoder.decode(value, { stream: true });
      const lines = text.split("\n");
      text = lines.pop() ?? "";
      for (const line of lines) if (line !== "") yield line;
    }
  } finally {
    await end();
  }
}
