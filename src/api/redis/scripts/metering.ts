// Rewrites a WebAssembly module so that it counts its own work, and reports how much of its memory it uses.
//
// Lua's own hook counts only Lua's instructions, and raises an error that `pcall` catches. So it stops neither a slow
// pattern nor a loop around `pcall`. The rewritten module counts a *step* at the start of each function and each turn
// of a loop, also in Lua's C libraries. The count is the same on every machine, and no thread is needed to stop it.
//
// The module gets two exported globals. `steps` counts down, and below zero the module calls the host. `pages` replaces
// the size of the memory, so that the allocator asks the host before it uses more.

export interface Metering {
  /** The index of the imported function, without parameters, that is called when `steps` is negative. */
  readonly onEmpty: number;
  /** Emscripten doesn't check its stack, which would grow into static data. Below this address, the module traps. */
  readonly stackFloor: number;
}

const [GLOBALS, EXPORTS, CODE] = [6, 7, 10];
const [UNREACHABLE, LOOP, IF, END, CALL, GET, SET, MEMORY_SIZE] = [0x00, 0x03, 0x04, 0x0b, 0x10, 0x23, 0x24, 0x3f];
const [CONST, LESS, SUBTRACT, SHIFT, PREFIX, NO_RESULT, INTEGER] = [0x41, 0x48, 0x6b, 0x76, 0xfc, 0x40, 0x7f];
const [MEMORY_COPY, MEMORY_FILL] = [10, 11];
/** Emscripten's module has two globals: its stack pointer, and a temporary. The others are added here. */
const [STACK, STEPS, PAGES, LENGTH] = [0, 2, 3, 4];

/** A number that is not negative, in a form that is valid as both signed and unsigned LEB128. */
function leb(value: number): number[] {
  return value < 64 ? [value] : [(value & 127) | 128, ...leb(value >>> 7)];
}

function sized(bytes: readonly number[]): number[] {
  return leb(bytes.length).concat(bytes);
}

class Reader {
  at = 0;
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  number(): number {
    const byte = this.bytes[this.at++] ?? 0;
    return byte < 128 ? byte : (byte & 127) + 128 * this.number();
  }

  /** The next part, which begins with its size. */
  part(): Reader {
    const size = this.number();
    this.at += size;
    return new Reader(this.bytes.subarray(this.at - size, this.at));
  }

  /** Skips the operands of an instruction, and returns the first one. */
  operandsOf(code: number): number {
    if (code === 0x43 || code === 0x44) this.at += code === 0x43 ? 4 : 8;
    else if (code <= 0x01 || [0x05, END, 0x0f, 0x1a, 0x1b].includes(code) || (code >= 0x45 && code <= 0xc4)) return 0;
    else {
      const first = this.number();
      if (code === 0x0e) for (let label = 0; label <= first; label++) this.number();
      else if (code === 0x11 || (code >= 0x28 && code <= 0x3e)) this.number();
      else if (code === PREFIX && (first === MEMORY_COPY || first === MEMORY_FILL)) this.at += 12 - first;
      else if (code === PREFIX ? first > 7 : code > 0x42) throw new Error(`unknown instruction ${code} ${first}`);
      return first;
    }
    return 0;
  }
}

function meteredBody(body: Reader, { onEmpty, stackFloor }: Metering): number[] {
  const step = [
    GET,
    STEPS,
    CONST,
    1,
    SUBTRACT,
    SET,
    STEPS,
    GET,
    STEPS,
    CONST,
    0,
    LESS,
    IF,
    NO_RESULT,
    CALL,
    onEmpty,
    END,
  ];
  // One instruction can copy megabytes. Its length is on top of the stack, and 16 bytes count as a step.
  const stepsOfLength = [SET, LENGTH, GET, STEPS, GET, LENGTH, CONST, 4, SHIFT, SUBTRACT, SET, STEPS, GET, LENGTH];
  const checkStack = [GET, STACK, CONST, ...leb(stackFloor), LESS, IF, NO_RESULT, UNREACHABLE, END];
  for (let locals = 2 * body.number(); locals > 0; locals--) body.number();
  const out = [...body.bytes.subarray(0, body.at), ...step];
  while (body.at < body.bytes.length) {
    const start = body.at++;
    const code = body.bytes[start] ?? 0;
    const operand = body.operandsOf(code);
    if (code === PREFIX && operand >= MEMORY_COPY) out.push(...stepsOfLength);
    if (code === MEMORY_SIZE) out.push(GET, PAGES);
    else for (let at = start; at < body.at; at++) out.push(body.bytes[at] ?? 0);
    if (code === LOOP) out.push(...step);
    if (code === SET) out.push(...checkStack);
  }
  return out;
}

export function withMetering(wasm: Uint8Array, metering: Metering): Uint8Array {
  const exported = (name: string, global: number): number[] => [...sized([...Buffer.from(name)]), 3, global];
  const newGlobal = [INTEGER, 1, CONST, 0, END];
  const added: Record<number, number[][]> = {
    [GLOBALS]: [newGlobal, newGlobal, newGlobal],
    [EXPORTS]: [exported("steps", STEPS), exported("pages", PAGES)],
  };
  const module = new Reader(wasm.subarray(8));
  const parts = [wasm.subarray(0, 8)];
  while (module.at < module.bytes.length) {
    const [kind, section] = [module.number(), module.part()];
    let content = [section.bytes];
    if (kind === CODE || added[kind]) {
      const count = section.number();
      if (kind === GLOBALS && count !== STEPS) throw new Error(`the module has ${count} globals`);
      const more = added[kind] ?? [];
      const bodies = Array.from({ length: kind === CODE ? count : 0 }, () => meteredBody(section.part(), metering));
      const items = [leb(count + more.length), ...bodies.map(sized), section.bytes.subarray(section.at), ...more];
      content = items.map((item) => Uint8Array.from(item));
    }
    const bytes = Buffer.concat(content);
    parts.push(Uint8Array.of(kind, ...leb(bytes.length)), bytes);
  }
  return Buffer.concat(parts);
}
