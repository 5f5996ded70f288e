import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { hrefOf } from "./hash-route.ts";
import { type Json, nameText, textOf } from "./json.ts";
import { nodeNowMs, type Problem, type Watched } from "./node.ts";
import { quoted } from "./resolution.ts";
import type { DotView } from "./response-types.ts";

// Components that several screens use.

const SHOWN_CHARS = 400;

interface ValueProps {
  readonly value: Json | undefined;
  readonly cut?: number;
  /** True in lists, where a link leads to the whole value. */
  readonly isBrief?: boolean;
}

/** Shows any value as text. A long value is truncated, with a button that expands it. */
export function Value({ value, cut = SHOWN_CHARS, isBrief = false }: ValueProps) {
  const [isExpanded, setExpanded] = useState(false);
  if (value === undefined) return <em class="quiet">absent</em>;
  const text = textOf(value);
  if (text === "") return <em class="quiet">empty</em>;
  if (isExpanded || text.length <= cut) return <bdi class="value">{text}</bdi>;
  if (isBrief) return <bdi class="value">{text.slice(0, cut)}…</bdi>;
  return (
    <>
      <bdi class="value">{text.slice(0, cut)}…</bdi>{" "}
      <button type="button" class="small" onClick={() => setExpanded(true)}>
        all {text.length} characters
      </button>
    </>
  );
}

/** Shows a name that users chose, so that it can't look like another name. */
export function Name({ text, cut = Infinity }: { text: string; cut?: number }) {
  return <bdi>{text.length > cut ? `${nameText(text.slice(0, cut))}…` : nameText(text)}</bdi>;
}

export function amountText(value: number): string {
  return value >= 10 || Number.isInteger(value) ? grouped(Math.round(value)) : value.toFixed(1);
}

const SIZE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

export function sizeText(bytes: number): string {
  const unit = Math.min(SIZE_UNITS.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${amountText(bytes / 1_024 ** unit)} ${SIZE_UNITS[unit]}`;
}

export function grouped(count: number): string {
  return String(count).replace(/\B(?=(\d{3})+$)/g, "\u202f");
}

const UNITS = [
  { ms: 86_400_000, name: "d" },
  { ms: 3_600_000, name: "h" },
  { ms: 60_000, name: "min" },
  { ms: 1_000, name: "s" },
] as const;

export function lengthText(ms: number): string {
  const unit = UNITS.find((candidate) => ms >= candidate.ms);
  return unit ? `${Math.floor(ms / unit.ms)} ${unit.name}` : "now";
}

/** Shows how long ago something happened, with the exact time as a tooltip. */
export function Ago({ at }: { at: string | null | undefined }) {
  if (!at) return <span class="quiet">–</span>;
  const text = lengthText(nodeNowMs() - Date.parse(at));
  return (
    <time dateTime={at} title={at}>
      {text === "now" ? text : `${text} ago`}
    </time>
  );
}

export function Who({ dot }: { dot: Pick<DotView, "region" | "node" | "author" | "reason" | "time"> }) {
  return (
    <span class="who">
      <b>{dot.region ?? dot.node}</b> {dot.author} · <Ago at={dot.time} />
      {dot.reason !== undefined && (
        <>
          {" "}
          · <q>{dot.reason}</q>
        </>
      )}
    </span>
  );
}

export function pretty(value: Json | undefined): string {
  return typeof value === "string" ? value : JSON.stringify(value, null, 2);
}

/** Shown while a response is pending, or after a request has failed. @param title names the screen that can't be shown */
export function Waiting({ problem, title }: { problem?: Problem | undefined; title?: string }) {
  if (!problem) return <p class="quiet">loading …</p>;
  return (
    <>
      {title !== undefined && <h1>{title}</h1>}
      <p role="alert" class="bad">
        {problem.message}
      </p>
    </>
  );
}

interface ListingProps<T> {
  readonly of: Watched<T>;
  /** What is listed, in the plural. */
  readonly what: string;
  /** The right that the request needs. */
  readonly needs: string;
  readonly children: (data: T) => ComponentChildren;
}

/** One of several lists on a screen. A missing right is explained, and isn't shown as a failure. */
export function Listing<T>({ of: { data, problem }, what, needs, children }: ListingProps<T>) {
  if (problem?.status === 403)
    return (
      <p class="unsure">
        You may not list {what}: that needs {needs}.
      </p>
    );
  return data === undefined ? <Waiting problem={problem} /> : children(data);
}

interface MeterProps {
  readonly value: number;
  readonly max: number;
  readonly isBad?: boolean;
  /** The same information as text. */
  readonly children: ComponentChildren;
}

/** A bar that shows how much of something is used or done. */
export function Meter({ value, max, isBad = false, children }: MeterProps) {
  return (
    <span class={isBad ? "meter bad" : "meter"}>
      <svg viewBox="0 0 100 8" preserveAspectRatio="none" aria-hidden="true">
        <rect width={value >= max ? 100 : (100 * value) / max} height="8" />
      </svg>
      <span>{children}</span>
    </span>
  );
}

/** Shows how to do the same in a terminal: with `curl`, and with a `starling` command if there is one. */
export function Terminal({ path, method, body, command }: Call & { command?: string }) {
  const url = quoted(`${location.origin}${path}`);
  const data = body === undefined ? "" : `-H 'content-type: application/json' -d ${quoted(JSON.stringify(body))} `;
  const curl = `curl ${method === undefined ? "" : `-X ${method} `}${data}${url}`;
  return (
    <details class="terminal">
      <summary>The same from a terminal</summary>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: what scrolls has to be reached by keys */}
      <pre tabIndex={0}>{command === undefined ? curl : `starling ${command}\n${curl}`}</pre>
    </details>
  );
}

export interface Call {
  readonly path: string;
  readonly method?: string;
  readonly body?: unknown;
}

/** A table with its own scroll bar, so that a long key doesn't make the page wider. */
export function Table({
  heads,
  children,
  label,
  numbers = [],
  isStacked = false,
}: {
  /** Each is a text, or a complete `th`. */
  heads: readonly (string | VNode)[];
  /** The headings of the columns that are aligned to the right. */
  numbers?: readonly string[];
  children: ComponentChildren;
  label: string;
  /** True if, on a narrow screen, the cells of a row appear one below the other, each with its `data-name`. */
  isStacked?: boolean;
}) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: what scrolls has to be reached by keys
    <section class={isStacked ? "scroll stacked" : "scroll"} aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {heads.map((head) =>
              typeof head !== "string" ? (
                head
              ) : (
                <th scope="col" key={head} class={numbers.includes(head) ? "number" : undefined}>
                  {head}
                </th>
              ),
            )}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </section>
  );
}

/** Shows the path to a record or a folder, as links. */
export function Trail({ bucket, to }: { bucket: string; to: string }) {
  const folders = [...to.matchAll(/\//g)].map(({ index }) => to.slice(0, index + 1)).filter((folder) => folder !== to);
  return (
    <p class="row trail">
      <a href={hrefOf("data")}>all buckets</a>
      {to !== "" && <a href={hrefOf("data", bucket)}>{bucket}</a>}
      {folders.map((folder, i) => (
        <a key={folder} href={hrefOf("folder", bucket, folder)}>
          <bdi>{folder.slice(folders[i - 1]?.length ?? 0)}</bdi>
        </a>
      ))}
    </p>
  );
}

interface FieldProps {
  readonly label: string;
  readonly value: string;
  readonly onInput: (value: string) => void;
}

export function Field({ label, value, onInput }: FieldProps) {
  return (
    <label class="filter">
      {label}
      <input type="text" value={value} onInput={(event) => onInput(event.currentTarget.value)} />
    </label>
  );
}

/** A list from which one value can be chosen. @param options the values with their names */
export function Choice({
  label,
  value,
  onInput,
  options,
}: FieldProps & { options: readonly (readonly [string, string])[] }) {
  return (
    <label class="filter">
      {label}
      <select value={value} onChange={(event) => onInput(event.currentTarget.value)}>
        {options.map(([optionValue, name]) => (
          <option key={optionValue} value={optionValue}>
            {name}
          </option>
        ))}
      </select>
    </label>
  );
}

interface PagerProps {
  /** The cursors of the pages up to this one. The last cursor is that of this page. */
  readonly after: readonly string[];
  readonly next: string | undefined;
  readonly go: (after: readonly string[]) => void;
}

export function Pager({ after, next, go }: PagerProps) {
  return (
    <p class="row">
      {after.length > 0 && (
        <button type="button" onClick={() => go(after.slice(0, -1))}>
          Back
        </button>
      )}
      {next !== undefined && (
        <button type="button" onClick={() => go([...after, next])}>
          More
        </button>
      )}
    </p>
  );
}
