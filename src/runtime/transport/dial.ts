import { InputError } from "../../kernel/assert.ts";
import { type Address, type Env, formatAddress, type Timer } from "../env/env.ts";
import { encodeFrame, FRAME, type Hello, parseBody, refuseBody, type Welcome, welcomeBody } from "./frames.ts";
import { Link, LinkError, type LinkHandlers } from "./link.ts";

// The client side of the peer handshake.

export const DIAL_TIMEOUT_MS = 2_000;
/** A welcome has all version vectors, and after a restart the welcomes of all peers share the node's bandwidth. So a welcome may take
 *  this long, provided that its bytes keep arriving. */
const WELCOME_MS_MAX = 120_000;

export interface DialOptions {
  readonly env: Env;
  readonly address: Address;
  /** The node that is expected at this address. */
  readonly node: string;
  readonly hello: Hello;
  readonly heartbeatMs: number;
  /** `onClose` is called at the end of every link, even of one that never came up. */
  readonly handlers: Omit<LinkHandlers, "onFirst" | "onRequest" | "onNote" | "onClose"> & {
    onRequest?: LinkHandlers["onRequest"];
    onNote?(body: unknown, link: Link): void;
    onClose(reason: string, link: Link): void;
  };
}

export class Refused extends InputError {
  /** See `refuseBody`; 0 if the reason was another one. */
  readonly strangerAsOf: number;

  constructor(message: string, strangerAsOf: number) {
    super("refused", message);
    this.strangerAsOf = strangerAsOf;
  }
}

export interface Dialed {
  readonly link: Link;
  readonly welcome: Welcome;
}

/** Connects and says hello. Rejects with LinkError if the peer doesn't respond, and with InputError if either side refused. Nodes call it
 *  through their `Dialer`. */
export async function dial(options: DialOptions): Promise<Dialed> {
  const { env, address, node, hello, heartbeatMs } = options;
  const { onNote, onRequest = refuseRequest, ...handlers } = options.handlers;
  const stream = await env.network.connect(address, DIAL_TIMEOUT_MS, "peers").catch((error: unknown) => {
    throw new LinkError(`${formatAddress(address)}: ${error instanceof Error ? error.message : String(error)}`);
  });
  return new Promise((resolve, reject) => {
    const untilMs = env.clock.monotonicMs() + WELCOME_MS_MAX;
    const watch = (bytesBefore: number): Timer =>
      env.timers.after(DIAL_TIMEOUT_MS, () => {
        if (link.receivedBytes === bytesBefore || env.clock.monotonicMs() >= untilMs) link.close("no welcome in time");
        else {
          link.keepAlive();
          timer = watch(link.receivedBytes);
        }
      });
    let timer = watch(0);
    const link: Link = new Link(
      env,
      stream,
      {
        ...handlers,
        onFirst: (_, frame) => {
          timer.cancel();
          if (frame.type === FRAME.refuse) {
            const { reason, strangerAsOf } = parseBody(refuseBody, frame.body);
            reject(new Refused(`the peer refused: ${reason}`, strangerAsOf ?? 0));
            link.close("refused");
            return false;
          }
          if (frame.type !== FRAME.welcome) throw new InputError("bad-frame", "expected a welcome");
          const welcome = parseBody(welcomeBody, frame.body);
          if (welcome.node !== node)
            throw new InputError("bad-frame", `${welcome.node} answers at the address of ${node}`);
          const whyNot = stream.whyNot?.(node) ?? null;
          if (whyNot !== null) throw new InputError("refused", `that isn't ${node}: ${whyNot}`);
          resolve({ link, welcome });
          return true;
        },
        onRequest,
        ...(onNote && { onNote: (body) => onNote(body, link) }),
        onClose: (reason) => {
          timer.cancel();
          reject(new LinkError(reason));
          handlers.onClose(reason, link);
        },
      },
      heartbeatMs,
    );
    stream.write(encodeFrame(FRAME.hello, hello));
  });
}

function refuseRequest(): Promise<never> {
  return Promise.reject(new LinkError("requests travel on links of the one who asks"));
}
