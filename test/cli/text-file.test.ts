import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { fileValue, textIfThere } from "../../src/cli/framework/text-file.ts";

const text = '[node]\nid = "eu"\nzone = "Müller"\n';
const utf16 = (value: string): Buffer => Buffer.from(`\ufeff${value}`, "utf16le");

describe("a text file", () => {
  const folder = mkdtempSync(join(tmpdir(), "starling-text-"));
  afterAll(() => rmSync(folder, { recursive: true }));
  const read = (bytes: Buffer): string | null => {
    const path = join(folder, "node.toml");
    writeFileSync(path, bytes);
    return textIfThere(path);
  };

  test("is read as UTF-8, or as its byte order mark says", () => {
    for (const bytes of [Buffer.from(text), Buffer.from(`\ufeff${text}`), utf16(text), utf16(text).swap16()])
      expect(read(bytes)).toBe(text);
  });

  test.each<[string, Buffer, string]>([
    ["Latin-1", Buffer.from(`${text}# end\n`, "latin1"), "node.toml: line 3 is not UTF-8"],
    ["Latin-1 in the last line", Buffer.from(text, "latin1"), "node.toml: line 3 is not UTF-8"],
    ["UTF-16 without a mark", utf16(text).subarray(2), "node.toml: this is not text"],
    ["truncated UTF-16", utf16(text).subarray(0, 9), "node.toml: this is not valid UTF-16LE"],
    ["gzip", Buffer.of(0x1f, 0x8b, 8, 0), "node.toml: this is not text"],
  ])("with %s is refused", (_, bytes, says) => {
    expect(() => read(bytes)).toThrow(says);
  });
});

describe("a value from a file", () => {
  const picture = Buffer.of(0x89, 0x50, 0x4e, 0x47, 0, 0xff);

  test("is kept byte by byte, and called text only when it is UTF-8", () => {
    for (const bytes of [Buffer.from("Müller\n"), Buffer.from("\ufeffa")])
      expect(fileValue("f", bytes, null)).toEqual({ type: "text/plain; charset=utf-8", bytes });
    for (const bytes of [picture, utf16("Müller"), Buffer.from("Müller", "latin1")])
      expect(fileValue("f", bytes, null)).toEqual({ type: "application/octet-stream", bytes });
    expect(fileValue("f", utf16("a"), "image/png").bytes).toEqual(utf16("a"));
  });

  test("that is said to be text or JSON becomes UTF-8, and is refused where it is neither", () => {
    const read = (bytes: Buffer, type: string): string => Buffer.from(fileValue("f", bytes, type).bytes).toString();
    expect(read(utf16("Müller"), "text/plain")).toBe("Müller");
    expect(read(utf16('{"a":1}'), "application/json")).toBe('{"a":1}');
    expect(read(Buffer.from('\ufeff{"a":1}'), "application/json")).toBe('{"a":1}');
    expect(() => read(Buffer.from("Müller", "latin1"), "text/plain")).toThrow("f: line 1 is not UTF-8");
    expect(() => read(picture, "application/json")).toThrow("f: ");
  });
});
