import { EXIT } from "../framework/exit.ts";
import { end } from "../framework/signals.ts";

let isWatched = false;

/** Returns the stream for everything except a node's log. Call this only when needed: a node writes its log to the same file descriptor,
 *  and this stream would make it non-blocking. */
export function standardOutput(): NodeJS.WriteStream {
  if (!isWatched) {
    process.stdout.on("error", onError);
    // With `2>&1 | head` nobody is left to tell. What there is to tidy up goes on.
    process.stderr.on("error", () => end(EXIT.unread));
  }
  isWatched = true;
  return process.stdout;
}

/** Ends the program when its reader, such as `head`, has closed the pipe. SIGPIPE does this for other tools, but Node.js ignores it. */
function onError(error: NodeJS.ErrnoException): void {
  if (error.code !== "EPIPE") process.stderr.write(`starling: cannot write to standard output: ${error.message}\n`);
  end(error.code === "EPIPE" ? EXIT.unread : EXIT.failed);
}
