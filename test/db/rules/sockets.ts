import type { MessageSocket } from "../../../src/runtime/env/env.ts";
import type { Shop } from "./shop.ts";

export interface Connected {
  /** Each message of the node. A refused connection has its problem here. */
  readonly heard: Uint8Array[];
  readonly closed: number[];
  send(message: Uint8Array): void;
  /** Resolves with all that was heard, once it matches. */
  until(end: RegExp): Promise<string>;
  leave(): void;
}

export async function connect({ node }: Shop, path: string, token: string): Promise<Connected> {
  const headers = new Headers({ host: "127.0.0.1:7001" });
  const taken = await node.app.sockets({
    method: "GET",
    target: `${path}?access_token=${token}`,
    headers,
    body: new Uint8Array(),
  });
  const [heard, closed]: [Uint8Array[], number[]] = [[], []];
  let handlers: Parameters<MessageSocket["open"]>[0] | undefined;
  if (typeof taken !== "function") heard.push(Buffer.from(taken.body ?? ""));
  else
    taken({
      open: (given) => {
        handlers = given;
      },
      send: (message) => void heard.push(Uint8Array.from(message)),
      queuedBytes: 0,
      close: (code) => void closed.push(code),
    });
  const text = (): string => Buffer.concat(heard).toString("latin1");
  const until = async (end: RegExp): Promise<string> => {
    // Whatever the node sends besides comes within some more turns.
    for (let [turns, left] = [0, 500]; left > 0; turns++) {
      if (turns > 20_000) throw new Error(`${end} never came: ${text()}`);
      await Promise.resolve();
      if (end.test(text())) left -= 1;
    }
    return text();
  };
  return { heard, closed, until, send: (message) => handlers?.onMessage(message), leave: () => handlers?.onClose() };
}
