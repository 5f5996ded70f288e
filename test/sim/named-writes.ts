import type { Rng } from "../../src/kernel/rng.ts";
import type { Ask, Asker } from "./asker.ts";
import type { Violations } from "./checkers/history.ts";
import type { NamedRequest } from "./checkers/named.ts";
import { checkNamed, type SentRequest, type ShownRecord } from "./checkers/named-records.ts";
import { type Customer, opsPath, PROMISED, recordPath } from "./customer.ts";
import { pick } from "./workload.ts";

/** Records of a register, a set, a map that is patched, and a counter. */
export type Kind = "order" | "members" | "sheet" | "visits";
const ELEMENTS = ["ann", "bob", "eve"];
const FIELDS = ["status", "place"];
const THINK_MS = 1_500;
const MERGE_PATCH = { "content-type": "application/merge-patch+json" };

interface Drawn extends NamedRequest {
  readonly ask: Ask;
}

/** People who write the same few records, each under a name of its own, and repeat what was not answered at other nodes, while the
 *  others delete, replace, remove and reset. */
export class NamedWrites implements Customer {
  readonly #asker: Asker;
  readonly #kinds: readonly Kind[];
  readonly #writers: number;
  readonly #requests = new Map<string, SentRequest & { readonly key: Kind }>();

  constructor(asker: Asker, kinds: readonly Kind[], writers: number) {
    this.#asker = asker;
    this.#kinds = kinds;
    this.#writers = writers;
  }

  /** Patches change the fields of a map where there is one. */
  async prepare(): Promise<void> {
    if (!this.#kinds.includes("sheet")) return;
    const ops = [{ op: "update", field: "kind", ops: [{ op: "assign", value: "sheet" }] }];
    const request = { name: "sheet", effects: [{ kind: "write", place: "kind" }] } as const;
    await this.#send("sheet", {
      ...request,
      ask: { method: "POST", path: `${opsPath("sheet")}?w=all`, body: { ops } },
    });
  }

  async work(untilMs: number): Promise<void> {
    const writers = Array.from({ length: this.#writers }, (_, i) =>
      this.#write(`w${i}`, this.#asker.rng.fork(), untilMs),
    );
    await Promise.all(writers);
  }

  async #write(writer: string, rng: Rng, untilMs: number): Promise<void> {
    const { kernel } = this.#asker.cluster;
    for (let i = 0; ; i++) {
      await kernel.sleep(1 + rng.below(THINK_MS));
      if (kernel.nowMs >= untilMs) return;
      const kind = pick(this.#kinds, rng);
      await this.#send(kind, draw(kind, `${writer}.${i}`, rng));
    }
  }

  async #send(key: Kind, { ask, ...request }: Drawn): Promise<void> {
    const sent = { key, request, isDone: false, firstMs: this.#asker.cluster.kernel.nowMs };
    this.#requests.set(request.name, sent);
    const answer = await this.#asker.named(request.name, ask);
    sent.isDone = answer !== null && answer.status < 300;
  }

  async check(violations: Violations): Promise<void> {
    for (const key of this.#kinds) {
      const shown = await Promise.all(this.#asker.nodes.map((node) => this.#read(node, key)));
      const requests = [...this.#requests.values()].filter((sent) => sent.key === key);
      checkNamed(`${PROMISED}/${key}`, requests, shown, this.#asker.ledgerOf(key), violations);
    }
  }

  async #read(node: string, key: Kind): Promise<ShownRecord> {
    const { cluster } = this.#asker;
    const isRegister = key === "order";
    const path = `${recordPath(key)}${isRegister ? "?siblings" : ""}`;
    const response = await cluster.request(node, { method: "GET", path });
    const shown = response.status === 200 ? JSON.parse(await response.text()) : null;
    if (shown === null) return { node, values: [] };
    const { siblings } = shown as { siblings?: { value: unknown }[] };
    return { node, values: isRegister && siblings ? siblings.map(({ value }) => value) : [shown] };
  }
}

function draw(kind: Kind, name: string, rng: Rng): Drawn {
  const percent = rng.below(100);
  switch (kind) {
    case "order":
      if (percent < 25) return deletion(kind, name);
      return {
        name,
        effects: [{ kind: "write", place: "" }],
        ask: { method: "PUT", path: recordPath(kind), body: name },
      };
    case "members": {
      if (percent < 10) return deletion(kind, name);
      const place = pick(ELEMENTS, rng);
      const isAdd = percent < 60;
      const op = { op: isAdd ? "add" : "remove", elements: [place] };
      return operation(kind, { name, effects: [{ kind: isAdd ? "write" : "remove", place }] }, op);
    }
    case "sheet": {
      // A patch without nested objects writes the same fields at every node, so its duplicates are one value.
      const place = pick(FIELDS, rng);
      const isRemoval = percent < 25;
      return {
        name,
        effects: [isRemoval ? { kind: "remove", place } : { kind: "write", place, keepsHidden: true }],
        ask: {
          method: "PATCH",
          path: recordPath(kind),
          headers: MERGE_PATCH,
          body: { [place]: isRemoval ? null : name },
        },
      };
    }
    case "visits": {
      if (percent < 20) return operation(kind, { name, effects: [{ kind: "reset" }] }, { op: "reset" });
      const by = 1 + rng.below(9);
      return operation(kind, { name, effects: [{ kind: "count", by }] }, { op: "increment", by });
    }
  }
}

function deletion(kind: Kind, name: string): Drawn {
  return { name, effects: [{ kind: "remove" }], ask: { method: "DELETE", path: recordPath(kind) } };
}

function operation(kind: Kind, request: NamedRequest, op: object): Drawn {
  return { ...request, ask: { method: "POST", path: opsPath(kind), body: { ops: [op] } } };
}
