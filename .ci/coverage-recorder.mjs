// `.ci/coverage` loads this file into every Node process and thread. It appends V8's counts for the product's files to a
// file in $COVERAGE_DIR, one JSON line at a time. NODE_V8_COVERAGE would not do, because it writes only when a process
// exits, and the tests end most nodes with kill -9.
import { ChildProcess } from "node:child_process";
import { appendFileSync, existsSync, rmSync, writeFileSync } from "node:fs";
import { Session } from "node:inspector";
import { join } from "node:path";
import { isMainThread, threadId } from "node:worker_threads";

const FOLDER = process.env.COVERAGE_DIR;
const PRODUCT = ["crdt", "gossip", "src"].map((name) => new URL(`../dist/${name}/`, import.meta.url).href);
/** Asks a process to save its counts. Unlike most signals, this one ends no process. */
const SAVE_SIGNAL = "SIGURG";
/** A stopped or busy process doesn't respond. Its counts are then lost, which can only lower the result. */
const SAVE_TIMEOUT_MS = 10_000;
/** Threads get no signals, and they end without notice. */
const THREAD_INTERVAL_MS = 500;

/** This file exists from the start of a process with this recorder until it has saved its counts on request. */
const unsavedMarker = (pid) => join(FOLDER, `${pid}.unsaved`);

const session = new Session();
session.connect();
session.post("Profiler.enable");
session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });

/** V8 resets its counts when it reports them, so each line has the counts since the line before. */
function save() {
  session.post("Profiler.takePreciseCoverage", (error, report) => {
    if (error) throw error;
    const scripts = report.result.filter(({ url }) => PRODUCT.some((folder) => url.startsWith(folder)));
    if (scripts.length === 0) return;
    appendFileSync(join(FOLDER, `${process.pid}-${threadId}.jsonl`), `${JSON.stringify(scripts)}\n`);
  });
}

function waitUntilSaved(pid) {
  const deadline = performance.now() + SAVE_TIMEOUT_MS;
  const neverSet = new Int32Array(new SharedArrayBuffer(4));
  while (existsSync(unsavedMarker(pid)) && performance.now() < deadline) Atomics.wait(neverSet, 0, 0, 5);
}

const { kill } = ChildProcess.prototype;
ChildProcess.prototype.kill = function (signal = "SIGTERM") {
  const isEnding = signal === "SIGKILL" || signal === "SIGTERM";
  if (isEnding && existsSync(unsavedMarker(this.pid)) && kill.call(this, SAVE_SIGNAL)) waitUntilSaved(this.pid);
  return kill.call(this, signal);
};

process.on("exit", save);
if (isMainThread) {
  process.on(SAVE_SIGNAL, () => {
    save();
    rmSync(unsavedMarker(process.pid), { force: true });
  });
  writeFileSync(unsavedMarker(process.pid), "");
} else setInterval(save, THREAD_INTERVAL_MS).unref();
