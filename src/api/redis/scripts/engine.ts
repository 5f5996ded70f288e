import { readLuaWasm } from "../../../package.ts";
import type { Words } from "../command-reader.ts";
import { isError, itemsOf, REPLY_BYTES_MAX, type Reply, ReplyError, sizeOf } from "../replies.ts";
import { withMetering } from "./metering.ts";
import { PRELUDE } from "./prelude.ts";

// Runs Lua 5.1 in the WebAssembly of lua-redis-wasm. No other file knows that module's interface.
//
// The package's JavaScript isn't used, because it can neither stop a script nor reset the engine. The module gets only
// the imports below, so it has no way to a file or a socket. Before each script, its memory is restored to the state
// after the prelude. So a script leaves nothing for the next one, even if it was stopped, or has exploited a bug in Lua.

/** What a script can reach. An exception of a method ends the script, and `pcall` doesn't catch it. */
export interface Host {
  readonly memoryBytes: number;
  call(words: Words): Reply;
  sha1(binary: string): string;
  log(level: number, message: string): void;
  /** Reports work, in the steps of metering.ts. */
  spend(steps: number): void;
}

export interface Run {
  readonly source: string;
  readonly keys: Words;
  readonly args: Words;
  /** For `math.random`. Null: the script is only compiled. */
  readonly seed: number | null;
}

export type Outcome =
  | { readonly kind: "returned"; readonly reply: Reply }
  | { readonly kind: "syntax"; readonly problem: string }
  /** `line` is empty if it is unknown. */
  | { readonly kind: "failed"; readonly problem: string; readonly line: string };

/** The script has exceeded a limit. None of its writes may be kept. */
export class Stopped extends ReplyError {
  constructor(reason: string) {
    super(`ERR the script was stopped, and nothing was written: ${reason}`);
  }
}

interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer };
  readonly steps: { value: number };
  readonly pages: { value: number };
  readonly __indirect_function_table: { get(index: number): (a: number, b: number) => void };
  __wasm_call_ctors(): void;
  init(): number;
  set_limits(instructions: number, replyBytes: number, argumentBytes: number): void;
  alloc(bytes: number): number;
  eval_with_args(result: number, source: number, length: number, args: number, argsLength: number, keys: number): void;
  setThrew(threw: number, value: number): void;
  emscripten_stack_get_current(): number;
  _emscripten_stack_restore(pointer: number): void;
}

declare const WebAssembly: {
  Module: (new (bytes: Uint8Array) => object) & { imports(module: object): { name: string }[] };
  Instance: new (module: object, imports: object) => { exports: Exports };
  RuntimeError: new () => Error;
};

const PAGE_BYTES = 2 ** 16;
/** Facts of the pinned module, which the constructor checks: its import `_abort_js`, and the size of its memory. A real
 *  abort traps right after that call, so the import is free to refill the steps. */
const [ABORT_IMPORT, MEMORY_BYTES] = [9, 64 * 2 ** 20];
/** The module's own stack of 64 KiB is too small for the 1,000 levels that `cjson` allows. So the stack is moved to the
 *  end of the memory, above the heap. */
const STACK_BOTTOM = MEMORY_BYTES - 3 * PAGE_BYTES;
/** Functions that call no others use some stack without moving the pointer. */
const STACK_FLOOR = STACK_BOTTOM + 2_048;
/** The module reports to the host after this many steps. */
const REFILL_STEPS = 50_000;
/** The cost of work outside the module: a call of the host, and an error, which unwinds by an exception. */
const [IMPORT_STEPS, UNWIND_STEPS] = [100, 3_000];
const LONG_JUMP = Symbol("longjmp");

const [NULL, INTEGER, BULK, ARRAY, STATUS, ERROR, MAP, SET] = [0, 1, 2, 3, 4, 5, 9, 10];

export class Engine {
  readonly #wasm: Exports;
  readonly #memory: Buffer;
  readonly #snapshot: Buffer;
  readonly #functions: ((a: number, b: number) => void)[] = [];
  #host: Host = { memoryBytes: 2 ** 20, call: () => null, sha1: () => "", log() {}, spend() {} };
  #isResp3 = false;
  #spentSteps = 0;

  constructor() {
    const module = new WebAssembly.Module(
      withMetering(readLuaWasm(), { onEmpty: ABORT_IMPORT, stackFloor: STACK_FLOOR }),
    );
    const names = WebAssembly.Module.imports(module).map(({ name }) => name);
    const refuse = (): never => {
      throw new WebAssembly.RuntimeError();
    };
    const env = { ...Object.fromEntries(names.map((name) => [name, refuse])), ...this.#imports() };
    const wasm = new WebAssembly.Instance(module, { env, wasi_snapshot_preview1: env }).exports;
    [this.#wasm, this.#memory] = [wasm, Buffer.from(wasm.memory.buffer)];
    if (names[ABORT_IMPORT] !== "_abort_js" || this.#memory.length !== MEMORY_BYTES)
      throw new Error(
        `lua-redis-wasm has changed: its memory has ${this.#memory.length} bytes, and it imports ${names}`,
      );
    wasm._emscripten_stack_restore(MEMORY_BYTES);
    wasm.__wasm_call_ctors();
    wasm.set_limits(2 ** 32 - 1, 0, 0);
    wasm.init();
    this.#snapshot = Buffer.from(this.#memory.subarray(0, wasm.pages.value * PAGE_BYTES));
  }

  /** Throws Stopped, and whatever the host throws. */
  run({ source, keys, args, seed }: Run, host: Host): Outcome {
    const wasm = this.#wasm;
    [this.#host, this.#isResp3, this.#spentSteps, wasm.steps.value] = [host, false, 0, REFILL_STEPS];
    try {
      const items = this.#evaluate("return __run()", keys, [...args, String(seed ?? ""), source]);
      this.#refill();
      const [kind, problem, line] = items.slice(0, 3).map(String);
      if (kind === "syntax" || kind === "failed") return { kind, problem: problem ?? "", line: line ?? "" };
      return { kind: "returned", reply: replyOf(items.reverse()) };
    } catch (error) {
      const isCrash = error instanceof WebAssembly.RuntimeError || error instanceof RangeError;
      throw isCrash ? new Stopped("its calls or its data are nested too deeply") : error;
    } finally {
      this.#memory.fill(0, this.#snapshot.copy(this.#memory), wasm.pages.value * PAGE_BYTES);
      [wasm.pages.value, wasm.steps.value] = [this.#snapshot.length / PAGE_BYTES, REFILL_STEPS];
      this.#memory.fill(0, STACK_BOTTOM);
      wasm._emscripten_stack_restore(MEMORY_BYTES);
    }
  }

  #imports(): object {
    return {
      _abort_js: () => this.#refill(),
      emscripten_resize_heap: (bytes: number) => {
        const memoryBytes = Math.min(this.#host.memoryBytes, STACK_BOTTOM);
        if (bytes >>> 0 > memoryBytes) throw new Stopped(`it needs more than ${memoryBytes} bytes of memory`);
        this.#wasm.pages.value = Math.ceil(bytes / PAGE_BYTES);
        return 1;
      },
      // Emscripten's setjmp and longjmp.
      invoke_vii: (index: number, a: number, b: number) => {
        const wasm = this.#wasm;
        const stack = wasm.emscripten_stack_get_current();
        try {
          wasm.steps.value -= IMPORT_STEPS;
          this.#functions[index] ??= wasm.__indirect_function_table.get(index);
          this.#functions[index](a, b);
        } catch (error) {
          if (error !== LONG_JUMP) throw error;
          wasm.steps.value -= UNWIND_STEPS;
          wasm._emscripten_stack_restore(stack);
          wasm.setThrew(1, 0);
        }
      },
      _emscripten_throw_longjmp: () => {
        throw LONG_JUMP;
      },
      // os.clock() tells the work so far, at a nominal 5 ns for each step.
      clock_time_get: (_: number, __: bigint, result: number) => {
        this.#refill();
        this.#memory.writeBigUInt64LE(BigInt(5 * this.#spentSteps), result);
        return 0;
      },
      // The engine asks for this after it has opened its libraries, and before it locks them.
      host_redis_props: (result: number) => {
        this.#evaluate(
          "assert(loadstring(ARGV[1], '=redis'))() ARGV[1] = nil collectgarbage() return {}",
          [],
          [PRELUDE],
        );
        this.#memory.fill(0, result, result + 8);
      },
      host_redis_setresp: (version: number) => {
        this.#isResp3 = version === 3;
      },
      host_redis_log: (level: number, at: number, length: number) => this.#host.log(level, this.#read(at, length)),
      host_sha1hex: (result: number, at: number, length: number) =>
        this.#give(result, this.#host.sha1(this.#read(at, length))),
      host_redis_pcall: (result: number, at: number, length: number) => {
        const words: string[] = [];
        for (let next = at + 4; next < at + length; next += 4 + this.#memory.readUInt32LE(next))
          words.push(this.#read(next + 4, this.#memory.readUInt32LE(next)));
        this.#give(result, encoded(this.#host.call(words), this.#isResp3));
      },
    };
  }

  #refill(): void {
    const steps = REFILL_STEPS - this.#wasm.steps.value;
    [this.#wasm.steps.value, this.#spentSteps] = [REFILL_STEPS, this.#spentSteps + steps];
    this.#host.spend(steps);
  }

  /** The code must return a flat list of strings and numbers. */
  #evaluate(code: string, keys: Words, args: Words): (string | bigint)[] {
    const memory = this.#memory;
    const words = u32(keys.length + args.length) + [...keys, ...args].map((word) => u32(word.length) + word).join("");
    const result = this.#wasm.alloc(8);
    this.#wasm.eval_with_args(result, this.#write(code), code.length, this.#write(words), words.length, keys.length);
    const start = memory.readUInt32LE(result);
    const [count, bytes] = [memory.readUInt32LE(start + 1), memory.readUInt32LE(result + 4)];
    if (memory[start] !== ARRAY) throw new Stopped(this.#read(start + 9, Math.min(bytes - 9, 200)));
    if (bytes + (count / 2) * sizeOf(null) > REPLY_BYTES_MAX)
      throw new Stopped(`its reply has more than ${REPLY_BYTES_MAX} bytes`);
    const items: (string | bigint)[] = [];
    for (let at = start + 5; items.length < count; at += 5 + memory.readUInt32LE(at + 1))
      items.push(
        memory[at] === INTEGER ? memory.readBigInt64LE(at + 5) : this.#read(at + 5, memory.readUInt32LE(at + 1)),
      );
    return items;
  }

  #read(at: number, length: number): string {
    this.#wasm.steps.value -= IMPORT_STEPS + (length >>> 2);
    if (this.#wasm.steps.value < 0) this.#refill();
    return this.#memory.toString("latin1", at, at + length);
  }

  #write(binary: string): number {
    const at = this.#wasm.alloc(binary.length);
    this.#memory.write(binary, at, "latin1");
    return at;
  }

  /** Returns bytes to the module, which frees them. */
  #give(result: number, binary: string): void {
    this.#memory.writeUInt32LE(this.#write(binary), result);
    this.#memory.writeUInt32LE(binary.length, result + 4);
  }
}

function u32(value: number): string {
  return String.fromCharCode(value & 255, (value >>> 8) & 255, (value >>> 16) & 255, value >>> 24);
}

/** The reply of a command, as the module reads it. */
function encoded(reply: Reply, isResp3: boolean): string {
  const part = (type: number, body: string, count = body.length): string =>
    String.fromCharCode(type) + u32(count) + body;
  const integer = (value: bigint): string =>
    part(INTEGER, u32(Number(BigInt.asIntN(32, value))) + u32(Number(BigInt.asIntN(32, value >> 32n))));
  if (reply === null) return part(NULL, "");
  if (typeof reply === "string") return part(BULK, reply);
  if (typeof reply === "number") return integer(BigInt(reply));
  if ("integer" in reply) return integer(BigInt(reply.integer));
  if ("status" in reply) return part(STATUS, reply.status);
  if (isError(reply)) return part(ERROR, reply.error);
  if ("resp2" in reply) return encoded(reply.resp2, isResp3);
  const items = itemsOf(reply);
  const type = !isResp3 || Array.isArray(reply) ? ARRAY : "set" in reply ? SET : MAP;
  return part(type, items.map((item) => encoded(item, isResp3)).join(""), items.length / (type === MAP ? 2 : 1));
}

/** Takes one reply from the end of the prelude's reversed list. */
function replyOf(items: (string | bigint)[]): Reply {
  const [tag, value] = [items.pop(), String(items.pop())];
  if (tag === "$") return value;
  if (tag === ":") return Number.isSafeInteger(Number(value)) ? Number(value) : { integer: BigInt(value).toString() };
  if (tag === "#") return { resp3: value === "1" ? "#t" : "#f", resp2: Number(value === "1") };
  if (tag === "=") return { resp3: `=${value.length}\r\n${value}`, resp2: value.slice(4) };
  if (tag === "*" || tag === "~" || tag === "%") {
    const inner = Array.from({ length: Math.min(Number(value), items.length) }, () => replyOf(items));
    return tag === "*" ? inner : tag === "~" ? { set: inner } : { map: inner };
  }
  const line = value.replaceAll(/[\r\n]/g, " ");
  if (tag === "," || tag === "(") return { resp3: tag + line, resp2: line };
  return tag === "+" ? { status: line } : tag === "-" ? { error: line } : null;
}
