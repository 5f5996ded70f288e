import { InputError } from "../../kernel/assert.ts";

/** The settings that clients get when they connect. */
export const SETTINGS: Readonly<Record<string, string>> = {
  server_version: "15.0 (Starling)",
  server_encoding: "UTF8",
  client_encoding: "UTF8",
  DateStyle: "ISO, MDY",
  IntervalStyle: "postgres",
  TimeZone: "UTC",
  integer_datetimes: "on",
  standard_conforming_strings: "on",
};

/** The settings that SHOW and `current_setting` return. */
export const SHOWN: Readonly<Record<string, string>> = {
  ...SETTINGS,
  server_version_num: "150000",
  transaction_isolation: "read committed",
  default_transaction_isolation: "read committed",
  default_transaction_read_only: "on",
  transaction_read_only: "on",
  search_path: "public",
  max_identifier_length: "63",
  default_table_access_method: "heap",
};

/** Settings that clients may not change. With another value, the client would interpret strings differently from the server. */
export const FIXED: Readonly<Record<string, RegExp>> = {
  client_encoding: /^(?:utf-?8|unicode|default)$/i,
  standard_conforming_strings: /^(?:on|true|yes|1|default)$/i,
};

export function otherRole(): InputError {
  return new InputError(
    "forbidden",
    "a session has the rights of its token: to change them, connect with another token",
  );
}
