import type { Socket } from "node:net";

/** Node can't reset a socket whose sending side is being shut down, and would then never close its descriptor. */
export function reset(socket: Socket): void {
  if (socket.connecting || socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
}
