import type { CellFormat, ColumnType } from "./cell-parsers.ts";
import { hasShortYear, isCode, isShortened, READINGS, READINGS_OF, read } from "./cell-parsers.ts";
import { type Cell, type Doubt, Lookalikes } from "./lookalikes.ts";
import { type TableOptions, type TableQuestion, YEARS_FROM } from "./options.ts";

/** The type of a column, and why it was chosen. */
export interface Meaning {
  readonly type: ColumnType | "empty";
  /** How to read the cells; null for text. */
  readonly reading: CellFormat | null;
  readonly because: string;
}

/** After this many cells, a column is text if fewer than half of them match any other type. */
const TEXT_AFTER = 1_000;
const TYPES = ["number", "date", "boolean"] as const;

/** Collects the possible types of a column while its cells are read. */
export class Column {
  readonly name: string;
  filled = 0;
  /** How many cells are a quoted empty string. They fit any type, so they don't count as filled. */
  emptyStrings = 0;
  first: Cell | null = null;
  readonly #matchCounts = new Map<CellFormat, number>(READINGS.map((reading) => [reading, 0]));
  /** For each format, the first cell that doesn't match it. */
  readonly #firstMismatch = new Map<CellFormat, Cell>();
  /** For each type, the first cell for which two formats give different values. */
  readonly #firstAmbiguous = new Map<ColumnType, Cell>();
  /** The first cell that is written differently as a number, such as 1.10. */
  readonly #changed = new Map<CellFormat, Cell>();
  readonly #lookalikes: Lookalikes;
  #code: Cell | null = null;
  #shortened: Cell | null = null;
  #shortYear: Cell | null = null;

  constructor(name: string) {
    this.name = name;
    this.#lookalikes = new Lookalikes(name);
  }

  add(cell: Cell): void {
    this.filled += 1;
    this.first ??= cell;
    if (this.#code || (this.filled > TEXT_AFTER && this.#maxMatches() * 2 < this.filled)) return;
    const { text } = cell;
    this.#lookalikes.add(cell);
    const values = new Map<CellFormat, string>();
    for (const reading of READINGS) {
      const value = read(text, reading, YEARS_FROM);
      if (value === null) {
        if (!this.#firstMismatch.has(reading)) this.#firstMismatch.set(reading, cell);
        continue;
      }
      values.set(reading, value);
      if (value !== text && !this.#changed.has(reading)) this.#changed.set(reading, cell);
      this.#matchCounts.set(reading, (this.#matchCounts.get(reading) ?? 0) + 1);
    }
    if (values.size === 0 && isCode(text)) this.#code = cell;
    for (const type of TYPES) {
      const distinct = new Set(READINGS_OF[type].map((reading) => values.get(reading)).filter((value) => value));
      if (distinct.size > 1 && !this.#firstAmbiguous.has(type)) this.#firstAmbiguous.set(type, cell);
    }
    if (isShortened(text)) this.#shortened ??= cell;
    if (values.has("day-first") || values.has("month-first")) if (hasShortYear(text)) this.#shortYear ??= cell;
  }

  #maxMatches(type?: ColumnType): number {
    const readings: readonly CellFormat[] = type === undefined || type === "text" ? READINGS : READINGS_OF[type];
    return Math.max(...readings.map((reading) => this.#matchCounts.get(reading) ?? 0));
  }

  /** Returns the formats that match every cell. */
  #formatsMatchingAll(type: (typeof TYPES)[number]): CellFormat[] {
    return READINGS_OF[type].filter((reading) => this.#matchCounts.get(reading) === this.filled);
  }

  /** Returns the format of this column if exactly one matches. That format then applies to the whole file. */
  sign(type: "number" | "date", options: TableOptions): CellFormat | null {
    const [reading, other] = this.filled === 0 ? [] : this.#formatsMatchingAll(type);
    if (!reading || other) return null;
    // The dots of an IP address say nothing about the decimal separator.
    const declared = this.#declaredType(options);
    return (declared === undefined ? this.#lookalike(type, reading) === null : declared === type) ? reading : null;
  }

  /** The first cell whose text doesn't survive a round trip through a number. */
  changedBy(reading: CellFormat): Cell | null {
    return this.#changed.get(reading) ?? null;
  }

  #declaredType({ types = {} }: TableOptions): ColumnType | undefined {
    return Object.hasOwn(types, this.name) ? types[this.name] : undefined;
  }

  /** Decides about a column whose cells all match a type, but could also be identifiers. */
  #lookalike(type: ColumnType, reading: CellFormat): Meaning | TableQuestion | null {
    if (type === "date" && this.#lookalikes.isOfVersions)
      return { type: "text", reading: null, because: `it is named like a code, and ${this.first?.text} would change` };
    if (type !== "number") return null;
    const because = this.#lookalikes.whyText(this.changedBy(reading));
    if (because !== null) return { type: "text", reading: null, because };
    const doubt = this.#lookalikes.doubt();
    return doubt && this.#askNumber(doubt, reading);
  }

  /** @param signs the formats that other columns have established */
  meaning(options: TableOptions, signs: ReadonlySet<CellFormat>): Meaning | TableQuestion {
    const declared = this.#declaredType(options);
    if (this.filled === 0 && this.emptyStrings > 0 && (declared ?? "text") === "text")
      return { type: "text", reading: null, because: "it has only empty strings" };
    if (this.filled === 0) return { type: "empty", reading: null, because: "no line has a value" };
    if (declared === "text") return { type: "text", reading: null, because: "--column says so" };
    if (this.#code && declared === undefined)
      return { type: "text", reading: null, because: `line ${this.#code.line} has ${this.#code.text}, with its zeros` };
    if (this.#shortened && declared === undefined) return this.#askShortened(this.#shortened);
    for (const type of TYPES) {
      const [reading, other] = this.#formatsMatchingAll(type);
      if (!reading || (declared !== undefined && declared !== type)) continue;
      const lookalike = declared === undefined ? this.#lookalike(type, reading) : null;
      if (lookalike) return lookalike;
      const shortYear = type === "date" && options.yearsFrom === undefined ? this.#shortYear : null;
      if (shortYear) return this.#askCentury(shortYear);
      const ambiguous = this.#firstAmbiguous.get(type);
      if (!other || !ambiguous) return { type, reading, because: "" };
      const chosen = type === "number" ? options.decimal && (`decimal-${options.decimal}` as const) : options.dates;
      const established = READINGS_OF[type].filter((candidate) => signs.has(candidate));
      const [only] = established.length === 1 ? established : [];
      if (chosen ?? only)
        return { type, reading: chosen ?? only ?? null, because: chosen ? "" : "as in other columns" };
      return type === "number" ? this.#askDecimal(ambiguous) : this.#askDates(ambiguous);
    }
    return this.#mixed(declared);
  }

  /** Decides about a column for which no type fits all cells. */
  #mixed(declared: ColumnType | undefined): Meaning | TableQuestion {
    const type =
      declared && declared !== "text"
        ? declared
        : (TYPES.find((candidate) => this.#maxMatches(candidate) * 2 > this.filled) ?? null);
    if (type === null) return { type: "text", reading: null, because: "" };
    const best = READINGS_OF[type].find((reading) => this.#matchCounts.get(reading) === this.#maxMatches(type));
    const cell = (best && this.#firstMismatch.get(best)) ?? this.first;
    const text = cell?.text ?? "";
    return {
      asks: `column ${this.name}, line ${cell?.line}: ${JSON.stringify(text)} is not a ${type}, but most cells of this column are`,
      choices: [
        this.#choice("text", "the whole column stays text"),
        { option: `--empty '${text}'`, means: "this text means an empty cell", set: { empty: [text] } },
      ],
    };
  }

  #choice(type: ColumnType, means: string): TableQuestion["choices"][number] {
    return { option: `--column '${this.name}:${type}'`, means, set: { types: { [this.name]: type } } };
  }

  #askNumber({ cell: { line, text }, mayBe }: Doubt, reading: CellFormat): TableQuestion {
    return {
      asks: `column ${this.name}, line ${line}: is ${text} a number? It may be ${mayBe}`,
      choices: [
        this.#choice("text", "no, the column stays text"),
        this.#choice("number", `yes, it is ${read(text, reading, YEARS_FROM)}`),
      ],
    };
  }

  #askShortened({ line, text }: Cell): TableQuestion {
    return {
      asks: `column ${this.name}, line ${line}: a spreadsheet has shortened a long number to ${text}, and its digits are not in the file. Widen the column there, and save it again`,
      choices: [
        this.#choice("number", "it is a measurement, and has no more digits"),
        this.#choice("text", "keep it unchanged, as text"),
      ],
    };
  }

  #askCentury({ line, text }: Cell): TableQuestion {
    const centuries = [YEARS_FROM, 1900, 2000].map((yearsFrom) => ({
      option: `--years-from ${yearsFrom}`,
      means: `years are ${yearsFrom} to ${yearsFrom + 99}: ${plain(read(text, "day-first", yearsFrom) ?? read(text, "month-first", yearsFrom))}`,
      set: { yearsFrom },
    }));
    return {
      asks: `column ${this.name}, line ${line}: which century is ${text} in?`,
      choices: [...centuries, this.#choice("text", "it is not a date, and the column stays text")],
    };
  }

  #askDecimal({ line, text }: Cell): TableQuestion {
    return {
      asks: `column ${this.name}, line ${line}: which number is ${text}?`,
      choices: (["point", "comma"] as const).map((decimal) => ({
        option: `--decimal ${decimal}`,
        means: `${plain(read(text, `decimal-${decimal}`, YEARS_FROM))}, because the decimal sign is a ${decimal}`,
        set: { decimal },
      })),
    };
  }

  #askDates({ line, text }: Cell): TableQuestion {
    return {
      asks: `column ${this.name}, line ${line}: which day is ${text}?`,
      choices: (["day-first", "month-first"] as const).map((dates) => ({
        option: `--dates ${dates}`,
        means: plain(read(text, dates, YEARS_FROM)),
        set: { dates },
      })),
    };
  }
}

function plain(json: string | null): string {
  return (json ?? "").replaceAll('"', "");
}
