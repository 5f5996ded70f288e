import { expect, test } from "vitest";
import { momentMsOf, parseAndEchoTime } from "../../src/cli/framework/arguments.ts";
import { Output } from "../../src/cli/output/output.ts";
import { parseExpiresMs } from "../../src/db/values/ttl.ts";
import { type Precision, parseTimeMs, withPlusSign } from "../../src/kernel/parse-time.ts";

const read = (text: string, least: Precision = "date"): string =>
  new Date(parseTimeMs(text, least, "at")).toISOString();

test.each([
  "2026-12-26T17:41:13Z",
  "2026-12-26t17:41:13z",
  "2026-12-26 17:41:13",
  "2026-12-26 17:41:13 UTC",
  "2026-12-26 19:41:13+02",
  "2026-12-26 12:41:13-05",
  "2026-12-26 19:41:13 +0200",
  "2026-12-26T23:11:13+05:30",
  "2026-12-26 14:11:13.000999-0330",
  "2026-12-27T07:41:13+14:00",
  "Sat, 26 Dec 2026 17:41:13 GMT",
  "Sat Dec 26 17:41:13 UTC 2026",
  "Sat Dec 26 2026 18:41:13 GMT+0100 (Central European Standard Time)",
])("%s is read with its offset", (text) => {
  expect(read(text)).toBe("2026-12-26T17:41:13.000Z");
});

test.each([
  ["2026-12-26 17:41:13.5Z", "2026-12-26T17:41:13.500Z"],
  ["2026-12-26T17:41:13,123456789+00:00", "2026-12-26T17:41:13.123Z"],
  ["2026-12-26 17:41", "2026-12-26T17:41:00.000Z"],
  ["2026-12-26T24:00:00Z", "2026-12-27T00:00:00.000Z"],
])("%s is %s", (text, moment) => {
  expect(read(text)).toBe(moment);
});

test("each day of the calendar is midnight in UTC", () => {
  for (const year of ["0026", "1900", "1969", "2000", "2026", "2028", "2100"])
    for (let ms = Date.parse(year), day = 0; day < 366; day++, ms += 86_400_000)
      expect(parseTimeMs(new Date(ms).toISOString().slice(0, 10), "date", "at")).toBe(ms);
});

test.each([
  ["2026-02-29T10:00:00Z", "no such day"],
  ["2100-02-29", "no such day"],
  ["2026-04-31 10:00", "no such day"],
  ["2026-13-01", "no such day"],
  ["2026-01-00", "no such day"],
  ["2026-12-26 24:00:01", "no such time of day"],
  ["2026-12-26 10:60", "no such time of day"],
  ["2026-12-26 10:00+25", "no zone has this offset"],
  ["2026-12-26 10:00+02:60", "no zone has this offset"],
  ["2026-12-26 10:00 CST", "no known form"],
  ["2026-12-26 10:00 PM", "no known form"],
  ["2026-12-26 10:00+2", "no known form"],
  ["01/02/2026", "no known form"],
  ["12", "no known form"],
  ["", "no known form"],
])("%j is refused: %s", (text, why) => {
  expect(() => read(text)).toThrow(why);
});

test("a caller can ask for the time of day, and for the zone", () => {
  expect(() => read("2026-12-26", "time")).toThrow("the time of day is missing");
  expect(() => read("2026-12-26 10:00", "zone")).toThrow("the zone is missing");
  expect(() => parseExpiresMs("2027-02-30T10:00:00Z")).toThrow("no such day");
});

test("a plus sign that a query has turned into a space is put back, and no other space changes", () => {
  const texts = ["2026-12-26T19:41:13 02:00", "2026-12-26 19:41:13.0 02", "2026-12-26 17:41:13"];
  expect(new Set(texts.map((text) => read(withPlusSign(text))))).toEqual(new Set(["2026-12-26T17:41:13.000Z"]));
});

test("a command takes how long ago a time was, and prints the moment that it understood", () => {
  expect(momentMsOf("--at", "1h30m", 6_000_000)).toBe(600_000);
  expect(() => momentMsOf("--at", "3weeks", 0)).toThrow("--at 3weeks: expected a duration");
  const notes: unknown[] = [];
  const out = new Output({ json: false, out: { write: () => {} }, err: { write: (text) => notes.push(text) } });
  expect(parseAndEchoTime(out, "--from", "2026-12-26 19:41:13+02")).toBe("2026-12-26T17:41:13.000Z");
  expect(notes).toEqual(["--from is 2026-12-26T17:41:13.000Z\n"]);
});
