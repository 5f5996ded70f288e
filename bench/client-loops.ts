import { connectStarling, type StarlingClient } from "./starling.ts";

/** Clients that each repeat a step until they are stopped. After a failure, a client opens a new connection. */
export class ClientLoops {
  readonly #running: Promise<void>[];
  #isStopped = false;

  /** @param urls the node of each client */
  constructor(
    urls: readonly string[],
    step: (client: StarlingClient) => Promise<void>,
    onFailure: (error: unknown) => Promise<void>,
  ) {
    this.#running = urls.map(async (url) => {
      while (!this.#isStopped) await this.#connectAndRepeat(url, step).catch(onFailure);
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
  }

  async #connectAndRepeat(url: string, step: (client: StarlingClient) => Promise<void>): Promise<void> {
    const client = await connectStarling(url);
    try {
      while (!this.#isStopped) await step(client);
    } finally {
      client.close();
    }
  }
}
