import type { ProcessFigures } from "../../runtime/env/env.ts";
import type { Value } from "./metric.ts";
import { counter, gauge, histogram, type Metrics, type Read, samples } from "./sources.ts";

const ofProcess =
  (read: (figures: ProcessFigures) => Value): Read =>
  ({ process }) =>
    process ? read(process) : null;

const byPart =
  (figure: "bytes" | "refusals"): Read =>
  ({ account }) =>
    account.usage().map((usage) => ({ labels: { part: usage.part }, value: usage[figure] }));

/** The metrics of the process. Names without `starling_` are the standard ones of the Prometheus client libraries. */
export const PROCESS_METRICS: Metrics = {
  process_start_time_seconds: gauge(
    "When this process started, in seconds since 1970.",
    ofProcess(({ startedSeconds }) => startedSeconds),
  ),
  process_cpu_seconds_total: counter(
    "Processor time that this process has used.",
    ofProcess(({ cpuSeconds }) => cpuSeconds),
  ),
  process_resident_memory_bytes: gauge(
    "Resident memory of this process.",
    ofProcess(({ memoryBytes }) => memoryBytes),
  ),
  starling_memory_limit_bytes: gauge(
    "The memory that this node may use, by the source of the limit: setting, cgroup or machine.",
    ({ memory }) => samples("source", memory ? { [memory.source]: memory.limitBytes } : {}),
  ),
  starling_memory_account_bytes: gauge(
    "The size of the account from which all work in progress takes its memory.",
    ({ account }) => account.bytesMax,
  ),
  starling_memory_used_bytes: gauge("The memory that work in progress holds, by part of the account.", byPart("bytes")),
  starling_memory_refusals_total: counter(
    "How often work was refused or had to wait because it didn't fit into the account, by part.",
    byPart("refusals"),
  ),
  process_open_fds: gauge(
    "Open files and connections.",
    ofProcess(({ openFiles }) => openFiles),
  ),
  process_max_fds: gauge(
    "How many files and connections the system allows.",
    ofProcess(({ openFilesMax }) => openFilesMax),
  ),
  starling_event_loop_delay_ms: gauge("Recent delay of the event loop.", ({ process }) =>
    samples("quantile", { ...process?.loopDelayMs }),
  ),
  starling_trace_spans_total: counter("Spans of traces, sent to the collector or dropped.", ({ spans }) =>
    samples("result", { ...spans }),
  ),
  starling_disk_io_bytes_total: counter(
    "Bytes that this process has read from disks and written to them. Only on Linux.",
    ({ process }) => samples("direction", { ...process?.diskBytes }),
  ),
  starling_log_lines_dropped_total: counter(
    "Lines of the log that could not be written, for example to a full disk or pipe.",
    ofProcess(({ droppedLogLines }) => droppedLogLines),
  ),
  starling_disk_sync_seconds: histogram(
    "Time to write 4 KiB durably (fsync) beside the data. Each scrape tries it once.",
    ofProcess(({ diskSyncSeconds }) => diskSyncSeconds),
  ),
  starling_certificate_begins_seconds: gauge(
    "From when on this node's certificate is valid, in seconds since 1970.",
    ({ certificates }) => (certificates ? certificates.beginsAtMs / 1_000 : null),
  ),
  starling_certificate_expires_seconds: gauge(
    "When this node's certificate expires, in seconds since 1970.",
    ({ certificates }) => (certificates ? certificates.expiresAtMs / 1_000 : null),
  ),
};
