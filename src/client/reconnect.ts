import type { StarlingError } from "./errors.ts";
import type { Ask } from "./transport.ts";

// Keeps a stream of lines alive: reconnects with backoff and jitter when the stream ends, goes silent or is refused.

// The pause after a stream has ended: a second at most, with jitter.
export const PAUSE_MS = 1_000;
// The pause doubles up to this while the client has no token that nodes accept.
export const PAUSE_MAX_MS = 30_000;
// The limit while the user is missing the rights. It is lower, because the user may be watching the screen when an invitation arrives.
export const REFUSED_PAUSE_MAX_MS = 10_000;
// Nodes send a heartbeat every 15 s.
export const SILENT_MS = 40_000;

export interface Sender {
  send(ask: Ask): Promise<Response>;
}

/** Returns the lines of a stream. If the stream ends, the client requests it again at the next node.
 *  @param onError gets the reason why the stream waits: for a valid token, or for a reachable node. Without it, a refused token ends
 *  the stream, and so does a token function that keeps throwing. */
export async function* lastingLines(
  sender: Sender,
  buildRequest: () => Ask,
  onError?: (error: Error) => void,
): AsyncGenerator<string, void> {
  let isUnreachable = false;
  for (let pauseMs = PAUSE_MS; ;) {
    const request = buildRequest();
    const { signal } = request;
    if (signal?.aborted) return;
    const end = new AbortController();
    const stop = (): void => end.abort();
    signal?.addEventListener("abort", stop);
    let hasBegun = false;
    try {
      const { body } = await sender.send({ ...request, signal: end.signal, isStream: true, onOtherRights: stop });
      [pauseMs, hasBegun, isUnreachable] = [PAUSE_MS, true, false];
      if (body) yield* linesOf(body);
    } catch (error) {
      const { status = 0, slug } = error as { status?: number; slug?: string };
      if (status === 401 && (onError || (slug === "no-token" && pauseMs < PAUSE_MAX_MS))) {
        pauseMs = Math.min(PAUSE_MAX_MS, 2 * pauseMs);
        onError?.(error as Error);
      } else if (status >= 400 && status < 500) {
        // A retry would get the same client error.
        throw error;
      } else if (!hasBegun && !isUnreachable && !end.signal.aborted) {
        // A stream that breaks after it began isn't reported, because it usually continues at once at the next node.
        isUnreachable = true;
        onError?.(error as Error);
      }
    } finally {
      signal?.removeEventListener("abort", stop);
      stop();
    }
    await pause(pauseMs - PAUSE_MS * Math.random(), signal);
  }
}

/** Follows a stream for a screen. If nodes refuse the stream, `onRefused` must clear the screen, and the stream is retried: the user may
 *  get the rights, or another user may sign in. Rejects with any other error. */
export async function despiteRefusals(
  follow: () => Promise<void>,
  onRefused: (error: Error) => void,
  signal: AbortSignal,
): Promise<void> {
  for (let pauseMs = PAUSE_MS; !signal.aborted; pauseMs = Math.min(REFUSED_PAUSE_MAX_MS, 2 * pauseMs))
    try {
      return await follow();
    } catch (error) {
      // For a user without rights, a table doesn't exist, so there is no 403.
      const { status, problem } = error as Partial<StarlingError>;
      if (status !== 403 && problem?.because !== "unknown-table") throw error;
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
  const end = (): Promise<void> => reader.cancel().catch(() => {}); // the stream has already ended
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
