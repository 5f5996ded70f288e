import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { MAIN } from "./cluster.ts";
import type { LifeCluster } from "./life.ts";

/** Stands for whatever installs a version on a machine and restarts its node. */
export class Installer {
  /** The program that it installs. */
  main = MAIN;
  /** The ids of the nodes that it has restarted, in order. */
  readonly restarts: string[] = [];
  readonly #cluster: LifeCluster;
  readonly #server = createServer((request, response) => {
    this.#restart(request.url?.slice(1) ?? "").then(
      () => response.end(),
      (error: unknown) => response.writeHead(500).end(String(error)),
    );
  });

  constructor(cluster: LifeCluster) {
    this.#cluster = cluster;
  }

  async #restart(id: string): Promise<void> {
    this.restarts.push(id);
    await this.#cluster.kill(id, "SIGTERM");
    this.#cluster.main = this.main;
    await this.#cluster.start(id);
  }

  /** The shell command for `starling upgrade run --with`. */
  async command(): Promise<string> {
    if (!this.#server.listening) await once(this.#server.listen(0, "127.0.0.1"), "listening");
    const { port } = this.#server.address() as AddressInfo;
    const script = `http.get("http://127.0.0.1:${port}/" + process.env.UPGRADE_NODE, (r) => process.exit(r.statusCode === 200 ? 0 : 1))`;
    return `"${process.execPath}" -e '${script}'`;
  }

  close(): void {
    this.#server.close();
  }
}
