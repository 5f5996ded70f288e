import { LruMap } from "../../../kernel/lru-map.ts";
import { sizesOf } from "../../../kernel/memory-sizes.ts";
import { turnsOf } from "../../../runtime/async/counted-work.ts";
import type { GatewayParts } from "../../gateway/gateway.ts";
import { fail, keywordOf, wrongArity } from "../arguments.ts";
import type { Client } from "../client.ts";
import type { Words } from "../command-reader.ts";
import type { ProgramPlan } from "../plans.ts";
import { OK, type Reply, ReplyError } from "../replies.ts";
import { withBudget } from "./budget.ts";
import { compile } from "./eval.ts";
import { mustAllowScripts, SOURCE_BYTES_MAX, sha1Of } from "./source.ts";

// The scripts that the clients of this node have sent, by their digests, and the command SCRIPT. A holder gets a
// script's text with each command, so scripts are not replicated.

/** The memory of an entry besides its text. */
const ENTRY_BYTES = 256;

export class ScriptCache {
  readonly #parts: Pick<GatewayParts, "env" | "config">;
  /** Separate, so that a client that sends a new text with each EVAL doesn't evict the scripts of SCRIPT LOAD. */
  readonly #loaded: LruMap<string, string>;
  readonly #evaluated: LruMap<string, string>;

  constructor(parts: Pick<GatewayParts, "env" | "config">) {
    this.#parts = parts;
    this.#loaded = new LruMap(sizesOf(parts.env).scriptCacheBytes / 2);
    this.#evaluated = new LruMap(sizesOf(parts.env).scriptCacheBytes / 2);
  }

  /** Remembers the text of an EVAL, and turns an EVALSHA of a known script into an EVAL. Other plans stay as they are. */
  withText(name: string, plan: ProgramPlan, client: Client): ProgramPlan {
    if (!name.startsWith("eval")) return plan;
    this.#admit(client);
    const [, script = "", ...rest] = plan.words;
    if (!name.startsWith("evalsha")) {
      if (script.length <= SOURCE_BYTES_MAX) this.#remember(this.#evaluated, script);
      return plan;
    }
    const text = this.#find(script);
    return text === undefined ? plan : { ...plan, words: [name.replace("sha", ""), text, ...rest] };
  }

  /** The command SCRIPT. */
  async run([first = "", ...args]: Words, client: Client): Promise<Reply> {
    this.#admit(client);
    const subcommand = keywordOf(first);
    if (subcommand === "load" && args.length === 1) return this.#load(args[0] ?? "");
    if (subcommand === "exists" && args.length > 0) return args.map((sha) => Number(this.#find(sha) !== undefined));
    // No command is served while a script runs.
    if (subcommand === "kill" && args.length === 0) throw new ReplyError("NOTBUSY No scripts in execution right now.");
    if (["load", "exists", "kill"].includes(subcommand)) wrongArity(`script|${subcommand}`);
    if (subcommand !== "flush")
      fail(`unknown subcommand '${subcommand}'. Starling supports SCRIPT LOAD, EXISTS, FLUSH and KILL`);
    if (args.length > 1 || !/^a?sync$/.test(keywordOf(args[0] ?? "sync")))
      fail("SCRIPT FLUSH only support SYNC|ASYNC option");
    client.caller.must("write", client.bucket);
    this.#loaded.clear();
    this.#evaluated.clear();
    return OK;
  }

  /** A caller without any right to the database gets none of the node's time or cache. */
  #admit({ caller, bucket }: Client): void {
    mustAllowScripts(this.#parts.config);
    if (!caller.mayAnyRecord("read", bucket)) caller.mustAnyRecord("write", bucket);
  }

  async #load(text: string): Promise<string> {
    const { env } = this.#parts;
    const turns = turnsOf(env);
    await withBudget(env, async (newBudget) => {
      while (turns.pause) await turns.pause;
      turns.run(() => compile(env, newBudget(), text));
    });
    return this.#remember(this.#loaded, text);
  }

  #remember(scripts: LruMap<string, string>, text: string): string {
    const sha = sha1Of(this.#parts.env, text);
    // The copy keeps no other input of the connection alive.
    if (scripts.get(sha) === undefined)
      scripts.set(sha, Buffer.from(text, "latin1").toString("latin1"), ENTRY_BYTES + text.length);
    return sha;
  }

  #find(digest: string): string | undefined {
    const sha = keywordOf(digest);
    return this.#loaded.get(sha) ?? this.#evaluated.get(sha);
  }
}
