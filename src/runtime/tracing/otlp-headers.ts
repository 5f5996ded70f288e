import { InputError } from "../../kernel/assert.ts";

// Parses the headers of the OTLP exporter, in OpenTelemetry's own notation.

/** The first variable that is set is used, as in OpenTelemetry's specification of exporters. */
const VARIABLES = ["OTEL_EXPORTER_OTLP_TRACES_HEADERS", "OTEL_EXPORTER_OTLP_HEADERS"];
const PAIR = /^\s*([\w!#$%&'*+.^`|~-]+)\s*=(.*)$/s;

/** The headers for the collector of traces, from a list such as `api-key=a%20b,tenant=c`. Throws InputError `bad-setting`, which
 *  repeats no part of the list: any part may be a secret. */
export function otlpHeadersOf(environment: Readonly<Record<string, string | undefined>>): Record<string, string> {
  const variable = VARIABLES.find((name) => environment[name]?.trim());
  const pairs = (variable ? (environment[variable] ?? "") : "").split(",").filter((pair) => pair.trim() !== "");
  return Object.fromEntries(
    pairs.map((pair, i) => {
      const [, name, encoded = ""] = PAIR.exec(pair) ?? [];
      // Node.js sends each character of a header as one byte.
      const value = encoded
        .trim()
        .replace(/%([\da-f]{2})/gi, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
      if (name === undefined || /[^\t -~\x80-\xff]/.test(value))
        throw new InputError("bad-setting", `entry ${i + 1} of ${variable} is no header: write name=value,name=value`);
      return [name.toLowerCase(), value];
    }),
  );
}
