import { describe, expect, test } from "vitest";
import type { TableOptions } from "../../src/cli/import/csv/options.ts";
import { planOf } from "../../src/cli/import/csv/plan.ts";
import { columnsNote, linesOf, notesOn } from "../../src/cli/import/csv/records.ts";
import type { Prompt } from "../../src/cli/output/prompt.ts";

// A price list as spreadsheets, Windows and people save it: each file gives the same records, or a question.

const NAMED = { bucket: "b", keyColumn: "article" };
const HEAD = ["article", "name", "price", "added"];
const ROWS = [
  ["04711", "Bolt, M8", "1.50", "2024-01-31"],
  ["10023", 'Müller 5" nut', "1234.25", "2024-02-03"],
  ["00815", "two\nlines", "3.00", "2023-12-24"],
];
const RECORDS = [
  ["04711", "Bolt, M8", 1.5, "2024-01-31"],
  ["10023", 'Müller 5" nut', 1234.25, "2024-02-03"],
  ["00815", "two\nlines", 3, "2023-12-24"],
].map(([article, name, price, added]) => ({ article, name, price, added }));

function table(rows: readonly (readonly string[])[], delimiter = ","): string {
  const cell = (text: string): string => (/["\n,;\t]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);
  return `${rows.map((row) => row.map(cell).join(delimiter)).join("\n")}\n`;
}

const bytesOf = (text: string | Uint8Array): Uint8Array => (typeof text === "string" ? Buffer.from(text) : text);

async function plan(text: string | Uint8Array, options: TableOptions = {}, ask: Prompt | null = null) {
  // In pieces that end anywhere.
  const bytes = bytesOf(text);
  const open = async function* (): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += 61) yield bytes.slice(at, at + 61);
  };
  return planOf(open, "prices.csv", { ...NAMED, ...options }, ask);
}

async function records(text: string | Uint8Array, options?: TableOptions, ask?: Prompt): Promise<unknown[]> {
  const found: unknown[] = [];
  for await (const line of linesOf(await plan(text, options, ask))) found.push(JSON.parse(line.text));
  return found;
}

const values = async (...asked: Parameters<typeof records>): Promise<unknown[]> =>
  (await records(...asked)).map((record) => (record as { value: unknown }).value);

const refusal = (text: string | Uint8Array, options?: TableOptions): Promise<string> =>
  plan(text, options).then(
    () => "",
    (error: Error) => error.message,
  );

const column = (name: string, ...cells: string[]): string =>
  table([["article", name], ...cells.map((cell, i) => [`a${i}`, cell])], "\t");

describe("CSV as it is saved", () => {
  const plainTable = table([HEAD, ...ROWS]);
  const comma = ROWS.map(([article = "", name = "", price = "", added = ""]) => [
    article,
    name,
    price.replace("1234.25", "1.234,25").replace("1.50", "1,50").replace("3.00", "3,00"),
    added,
  ]);
  const dated = (dates: readonly string[]): string =>
    table([HEAD, ...ROWS.map((row, i) => [...row.slice(0, 3), dates[i] ?? ""])]);
  const latin = (text: string): Uint8Array => Buffer.from(text, "latin1");

  test.each<[string, string | Uint8Array, TableOptions?]>([
    ["with commas", plainTable],
    ["with semicolons and decimal commas", table([HEAD, ...comma], ";")],
    ["with tabs, in UTF-16", Buffer.from(`\ufeff${table([HEAD, ...ROWS], "\t")}`, "utf16le")],
    ["in UTF-16 without a mark, which is said", Buffer.from(plainTable, "utf16le"), { encoding: "utf-16le" }],
    ["with a mark that overrides the option", Buffer.from(`\ufeff${plainTable}`, "utf16le"), { encoding: "latin1" }],
    ["with a line for Excel, in UTF-16", Buffer.from(`\ufeffsep=;\n${table([HEAD, ...ROWS], ";")}`, "utf16le")],
    ["with a byte-order mark", `\ufeff${plainTable}`],
    ["in Windows-1252, which is said", latin(plainTable), { encoding: "windows-1252" }],
    ["with a title and empty rows", `Prices 2024,,,\n,,,\n\n${plainTable.replace("\n00815", "\n,,,\n\n00815")},,,\n`],
    ["with a line for Excel", `sep=;\n${table([HEAD, ...ROWS], ";")}`],
    ["with an empty column at the end", plainTable.replace(/(price,added|\d{4}-\d\d-\d\d)$/gm, "$1,")],
    ["with spaces around the cells", plainTable.replaceAll(",2", " , 2")],
    ["with the day first", dated(["31/01/2024", "03/02/2024", "24/12/2023"])],
    ["with the month first", dated(["1/31/2024", "2/3/2024", "12/24/2023"])],
    ["with points in dates", dated(["31.01.2024", "3.2.2024", "24.12.2023"])],
    ["with names of months", dated(["31. Januar 2024", "3 Feb 2024", "24-déc.-2023"])],
    ["with short years, which are said", dated(["31.01.24", "03.02.24", "24.12.23"]), { yearsFrom: 1930 }],
  ])("%s it gives the same records", async (_how, text, options) => {
    expect(await values(text, options)).toEqual(RECORDS);
  });

  test.each<[string, string | Uint8Array, TableOptions, string]>([
    ["a ZIP archive", `PK\x03\x04\n\0\0\0\n${plainTable}`, {}, "this is not text"],
    ["a ZIP archive with an encoding", `PK\x03\x04\x14\0\n${plainTable}`, { encoding: "latin1" }, "this is not text"],
    ["UTF-16 without a mark", Buffer.from(plainTable, "utf16le"), {}, "without a byte order mark"],
    ["a file that isn't in the named encoding", latin(plainTable), { encoding: "utf8" }, "not valid UTF-8"],
    [
      "a mix of UTF-8 and Latin-1",
      Buffer.concat([Buffer.from(plainTable), latin("9,Söhne,1.00,2024-01-01\n")]),
      {},
      "Line 6 is not UTF-8, though line 3 is",
    ],
  ])("%s is refused", async (_what, text, options, says) => {
    expect(await refusal(text, options)).toContain(says);
  });

  test("a row is a map at its key, or one value", async () => {
    expect((await records(plainTable))[0]).toEqual({ bucket: "b", key: "04711", type: "map", value: RECORDS[0] });
    expect((await records(plainTable, { type: "register", keyColumn: "added,Article" }))[0]).toEqual({
      bucket: "b",
      key: "2024-01-31/04711",
      type: "register",
      value: RECORDS[0],
    });
  });
});

describe("what a cell is", () => {
  const cells = async (...texts: string[]): Promise<unknown[]> =>
    (await values(column("x", ...texts))).map((value) => (value as { x: unknown }).x);

  test("codes keep their zeros, formulas stay text, numbers keep their digits", async () => {
    expect(await cells("01067", "10115")).toEqual(["01067", "10115"]);
    expect(await cells("+49 30 1234", "0301234")).toEqual(["+49 30 1234", "0301234"]);
    expect(await cells("=1+1", "@SUM(A1)", "+1", "-1+2")).toEqual(["=1+1", "@SUM(A1)", "+1", "-1+2"]);
    expect(await cells("-1", "0.5", "1,234.5")).toEqual([-1, 0.5, 1234.5]);
    expect(await cells("TRUE", "false")).toEqual([true, false]);
    const big = await plan(column("x", "9223372036854775807"));
    for await (const { text } of linesOf(big)) expect(text).toContain('"x":9223372036854775807');
  });

  test.each([
    ["x", ["192.168.178.101", "192.168.178.102"]],
    ["version", ["1.10", "1.11"]],
    ["appVersion", ["2024.1.10", "2024.2.1"]],
    ["seat", ["12E3", "7E2"]],
  ])("addresses, versions and codes keep their text: %s %j", async (name, texts) => {
    expect(await values(column(name, ...texts))).toMatchObject(texts.map((text) => ({ [name]: text })));
  });

  test.each([
    ["x", ["1.10", "2.50", "3"], [1.1, 2.5, 3]],
    ["unit price", ["1.10", "1.1", "2.5"], [1.1, 1.1, 2.5]],
    ["x", ["1.5e3", "2e3", "1E-2"], [1500, 2000, 0.01]],
    ["x", ["1.234.567", "12.345.678"], [1234567, 12345678]],
  ])("prices and measurements need no question: %s %j", async (name, texts, numbers) => {
    expect(await values(column(name, ...texts))).toMatchObject(numbers.map((number) => ({ [name]: number })));
  });

  test("a number that is spelled differently is told, and one with an exponent keeps its digits", async () => {
    expect(columnsNote(await plan(column("x", "1.10")))).toBe("columns: article text, x number (1.10 becomes 1.1)");
    const lines = [];
    for await (const { text } of linesOf(await plan(column("x", "1.2345678901234567891e5", "1.5e999"))))
      lines.push(text);
    expect(lines.join()).toMatch(/"x":1\.2345678901234567891e5}.*"x":1\.5e999}/);
  });

  test("--column finds its column however the name is capitalized", async () => {
    expect(await values(column("Size", "1.10"), { types: { size: "text" } })).toMatchObject([{ Size: "1.10" }]);
  });

  test("the points of an address don't tell how a number is meant", async () => {
    expect(await refusal("article,at,x\na,192.168.178.101,1.234\n")).toContain("which number is 1.234?");
  });

  test("short rows lack their last cells, if that is said", async () => {
    expect(await values("article,x,y\na,1,2\nb,3\n", { shortRows: true })).toMatchObject([{ y: 2 }, { x: 3 }]);
  });

  test("other columns tell how a number or a date is meant", async () => {
    const rows = [
      ["article", "a", "b", "c", "d"],
      ["x", "1.234", "1,5", "01/02/2024", "31/12/2024"],
    ];
    expect(await values(table(rows, ";"))).toEqual([
      { article: "x", a: 1234, b: 1.5, c: "2024-02-01", d: "2024-12-31" },
    ]);
  });
});

describe("what can be read in two ways", () => {
  const many = ["1", "2", "3"];
  test.each<[string, string | Uint8Array, string, string]>([
    ["a number", column("x", "1.234"), "column x, line 2: which number is 1.234?", "--decimal comma: 1234"],
    ["a day", column("x", "01/02/2024"), "column x, line 2: which day is 01/02/2024?", "--dates day-first: 2024-02-01"],
    [
      "a century",
      column("x", "31.12.68"),
      "which century is 31.12.68 in?",
      "--years-from 1930: years are 1930 to 2029",
    ],
    ["a version", column("x", "1.10", "1.1"), "line 2: is 1.10 a number? It may be a version", "--column 'x:text'"],
    ["a code", column("x", "12E3", "7"), "line 2: is 12E3 a number?", "--column 'x:number': yes, it is 12000"],
    ["a list", column("x", "101,102,103"), "is 101,102,103 a number?", "--column 'x:text'"],
    ["a missing cell", "article,x,y\na,1,2\nb,2\n", "line 3 has 2 cells, but the file has 3 columns", "--short-rows"],
    ["a stray word", column("x", ...many, "n/a"), 'column x, line 5: "n/a" is not a number', "--empty 'n/a'"],
    ["a shortened number", column("x", "4.00638E+12"), "has shortened a long number", "--column 'x:text'"],
    [
      "an encoding",
      Buffer.from(column("x", "Müller"), "latin1"),
      "Line 2 is not UTF-8",
      "the line then reads: a0\\x09Müller",
    ],
    ["a header", "article,2023,2024\na,1,2\n", "Which line names the columns?", "--header 1"],
    ["a separator", "article,x;y\na,b;c\n", "Which character separates the cells", "--delimiter semicolon"],
    ["a total", "article,x,y\na,1,2\nTotal,1,2\n", "Line 3 looks like a total", "--until 2: no"],
    ["a heading", "article,x,y\nFruit,,\na,1,2\n", "Line 2 has only one filled cell: Fruit", "--lone-cells skip"],
  ])("%s is asked for, with the option that answers", async (_what, text, asks, option) => {
    const message = await refusal(text);
    expect(message).toContain("nothing is written");
    expect(message).toContain(asks);
    expect(message).toContain(option);
  });

  test("the bucket and the key are asked for together", async () => {
    const message = await planOf(
      async function* () {
        yield Buffer.from("id,x\n1,2\n");
      },
      "some/prices.csv",
      {},
      null,
    ).catch((error: Error) => error.message);
    expect(message).toContain("--bucket prices");
    expect(message).toContain("--key-column 'id'");
  });

  test("somebody at a terminal is asked one after the other, until the answer is one", async () => {
    const asked: string[] = [];
    const answers = ["", "9", "2", "2", "1", "1"];
    const ask: Prompt = async (...lines) => {
      const question = lines.join("\n");
      asked.push(question);
      const answer = answers.shift();
      if (answer === undefined) throw new Error(`one question too many: ${question}`);
      return answer;
    };
    const text = table([
      ["article", "x", "y"],
      ["a", "1.234", "01/02/2024"],
      ["b", "n/a", "n/a"],
      ["c", "2.345", "02/02/2024"],
    ]);
    expect(await values(text, {}, ask)).toEqual([
      { article: "a", x: 1.234, y: "2024-02-01" },
      { article: "b" },
      { article: "c", x: 2.345, y: "2024-02-02" },
    ]);
    expect(asked.at(-1)).toContain("which day is 01/02/2024?");
  });
});

describe("errors", () => {
  test.each([
    [
      "too many cells",
      "article,x\na,1\nb,1,2\n",
      'line 3, column 3: the file has only 2 columns, but this line has one more: "2"',
    ],
    ["no key", "article,x\na,1\n,2\n", "line 3, column article: the cell of the key is empty"],
    ["an open quote", 'article,x\n"a\nb",1\nb,"1\n', 'line 4, column 2: a quote (") opens a cell'],
    ["a quote in quotes", 'article,x\na,"1" b"\n', "line 2, column 2: after the quote"],
    ["an empty file", "", "the file is empty"],
    ["two columns of one name", "article,x,x\na,1,2\n", "Which line names the columns?"],
  ])("%s: the line and the column are named, and that nothing is written", async (_what, text, expected) => {
    const message = await refusal(text);
    expect(message).toContain(expected);
    expect(message).toMatch(/nothing is written/i);
  });

  test("spaces that are cut off are told", async () => {
    const notes = notesOn(await plan('article,x\na b, " c, d "\nb,e \n'));
    expect(notes.join()).toContain("spaces around cells are cut off, first in line 3");
  });

  test("a quoted empty string stays one in a column of text, and an empty cell gives no field", async () => {
    const text = 'article,by,body,n,none\r\na,x,"say ""hi""",1,""\r\nb,x, "" ,"",\r\nc,"x\ny",,3,""';
    expect(await values(text)).toEqual([
      { article: "a", by: "x", body: 'say "hi"', n: 1, none: "" },
      { article: "b", by: "x", body: "" },
      { article: "c", by: "x\ny", n: 3, none: "" },
    ]);
    expect(notesOn(await plan(text)).join("\n")).toMatch(/missing value in columns that aren't text: n$/);
  });

  test("a file that quotes every cell keeps its types, and --empty '' drops its empty strings", async () => {
    const text = '"article","day","note"\n"a","2024-01-31",""\n"","",""\n"b","","x"\n';
    const b = { article: "b", note: "x" };
    expect(await values(text)).toEqual([{ article: "a", day: "2024-01-31", note: "" }, b]);
    expect(await values(text, { empty: [""] })).toEqual([{ article: "a", day: "2024-01-31" }, b]);
  });

  test("rows that repeat a key are told, and what was left out", async () => {
    const notes = notesOn(await plan("Prices\narticle,x\na,1\nb,2\na,3\n"));
    expect(notes.join("\n")).toMatch(/left out: line 1\n1 rows have the same key as an earlier row/);
  });
});
