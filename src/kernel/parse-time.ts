import { InputError } from "./assert.ts";

// A strict parser of the timestamps that users type. `Date.parse` can't do that: it drops offsets that it doesn't know, takes 30
// February for a day in March, and uses the machine's zone where a text names none.

/** The least that a text must name. A missing time is midnight, and a missing zone is UTC. */
export type Precision = "date" | "time" | "zone";

const MONTHS = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const TIME = String.raw`(?<hour>\d\d):(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d+))?)?`;
const ZONE = String.raw`(?<zone>Z|UTC|GMT|(?:UTC|GMT)?(?<sign>[+-])(?<zoneHours>\d\d)(?::?(?<zoneMinutes>\d\d))?)`;
const WEEKDAY = "(?:(?:mon|tue|wed|thu|fri|sat|sun),? )?";
const MONTH = `(?<monthName>${MONTHS.join("|")})`;
const FORMS = [
  // RFC 3339, and what Postgres prints
  String.raw`(?<year>\d{4})-(?<month>\d\d)-(?<day>\d\d)(?:[T ]${TIME}(?: ?${ZONE})?)?`,
  // Mail and HTTP
  String.raw`${WEEKDAY}(?<day>\d\d?) ${MONTH} (?<year>\d{4})(?: ${TIME}(?: ${ZONE})?)?`,
  // The program `date`
  String.raw`${WEEKDAY}${MONTH} {1,2}(?<day>\d\d?) ${TIME} ${ZONE} (?<year>\d{4})`,
  // JavaScript
  String.raw`${WEEKDAY}${MONTH} (?<day>\d\d?),? (?<year>\d{4})(?: ${TIME}(?: ${ZONE}(?: \([^()]*\))?)?)?`,
].map((form) => new RegExp(`^${form}$`, "i"));

const DAY_MS = 86_400_000;
const TEXT_CHARS_MAX = 100;
const OFFSET_MINUTES_MAX = 16 * 60;
const EXAMPLE = "2026-05-31T14:03:00Z or 2026-05-31 16:03:00+02";

type Fields = Readonly<Record<string, string | undefined>>;

/** Returns ms since 1970. Digits beyond milliseconds are cut off. Throws InputError.
 *  @param what the option, parameter or field that holds the text */
export function parseTimeMs(text: string, least: Precision, what: string, slug = "bad-time"): number {
  const refuse = (why: string): never => {
    throw new InputError(slug, `${what} is a time, such as ${EXAMPLE}, but ${why}`);
  };
  const fields = text.length > TEXT_CHARS_MAX ? undefined : FORMS.map((form) => form.exec(text)).find(Boolean)?.groups;
  if (!fields) return refuse("this text has no known form");
  if (fields.hour === undefined && least !== "date") return refuse("the time of day is missing");
  if (fields.zone === undefined && least === "zone") return refuse("the zone is missing");
  const dayMs = dayMsOf(fields) ?? refuse("there is no such day");
  const timeMs = timeMsOf(fields) ?? refuse("there is no such time of day");
  const offsetMs = offsetMsOf(fields) ?? refuse("no zone has this offset");
  return dayMs + timeMs - offsetMs;
}

/** A plus sign that wasn't encoded arrives as a space in a query. This puts it back before an offset. */
export function withPlusSign(text: string): string {
  return text.replace(/(\d:\d\d(?:[.,]\d+)?) {1,2}(\d\d(?::?\d\d)?)$/, "$1+$2");
}

function dayMsOf(fields: Fields): number | null {
  const [year, day] = [Number(fields.year), Number(fields.day)];
  const month = fields.monthName ? MONTHS.indexOf(fields.monthName.toLowerCase()) : Number(fields.month) - 1;
  const lengths = [31, 28 + leapYearsBefore(year + 1) - leapYearsBefore(year), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
  if (day < 1 || day > (lengths[month] ?? 0)) return null;
  const inYear = lengths.slice(0, month).reduce((sum, length) => sum + length, day - 1);
  return ((year - 1970) * 365 + leapYearsBefore(year) - leapYearsBefore(1970) + inYear) * DAY_MS;
}

function leapYearsBefore(year: number): number {
  return Math.ceil(year / 4) - Math.ceil(year / 100) + Math.ceil(year / 400);
}

/** 24:00 is the end of the day, as in ISO 8601. */
function timeMsOf({ hour = "0", minute = "0", second = "0", fraction = "" }: Fields): number | null {
  const seconds = Number(hour) * 3_600 + Number(minute) * 60 + Number(second);
  const ms = seconds * 1_000 + Number(fraction.slice(0, 3).padEnd(3, "0"));
  return Number(minute) < 60 && Number(second) < 60 && ms <= DAY_MS ? ms : null;
}

function offsetMsOf({ sign, zoneHours = "0", zoneMinutes = "0" }: Fields): number | null {
  const minutes = Number(zoneHours) * 60 + Number(zoneMinutes);
  if (Number(zoneMinutes) >= 60 || minutes > OFFSET_MINUTES_MAX) return null;
  return (sign === "-" ? -minutes : minutes) * 60_000;
}
