import { writeFileSync } from "node:fs";
import { format } from "node:util";

/** Writes what a run of vitest came to into the file that CI_COUNTS names, for summary.mjs: what ran and what was skipped, the
 *  wall time and CPU time of each file, and what failed with its first reason. What failed outside of tests counts too: a file or a hook
 *  that threw, an error that nobody caught. */
export default class CountReporter {
  /** Vitest prints the reasons only at the end of a run, which can take half an hour. */
  onTestCaseResult(test) {
    const { state, errors } = test.result();
    if (state === "failed") console.log(`ci: ${line(test, errors).slice(0, 2_000)}`);
  }

  onTestRunEnd(modules, unhandledErrors) {
    const tests = modules.flatMap((module) => [...module.children.allTests()]);
    const suites = modules.flatMap((module) => [module, ...module.children.allSuites()]);
    const passed = tests.filter((test) => test.result().state === "passed").length;
    const failures = [
      ...tests.filter((test) => test.result().state === "failed").map((test) => line(test, test.result().errors)),
      ...suites.filter((suite) => suite.errors().length > 0).map((suite) => line(suite, suite.errors())),
      ...unhandledErrors.map((error) => `outside of tests: ${error.message}`),
    ];
    const isRun = (test) => ["passed", "failed"].includes(test.result().state);
    const ran = tests.filter(isRun).map(nameOf);
    const skipped = tests
      .filter((test) => !isRun(test))
      .map((test) => ({ name: nameOf(test), note: test.result().note }));
    const files = modules.map((module) => ({
      path: module.relativeModuleId,
      ms: timeOf(module.diagnostic()),
      cpuMs: module.meta().cpuMs ?? 0,
    }));
    writeFileSync(process.env.CI_COUNTS, JSON.stringify({ passed, failures, ran, skipped, files }));
  }
}

function nameOf(test) {
  return `${test.module.relativeModuleId} > ${test.fullName}`;
}

function timeOf({ collectDuration, duration }) {
  return collectDuration + duration;
}

function line(entity, [error]) {
  const file = entity.module?.relativeModuleId ?? entity.relativeModuleId;
  // A message shortens what was found, as to `[ Array(1) ]`, and the end of the output may be all that a reader has of a run.
  const found = error?.actual === undefined ? "" : `; found ${format("%s", error.actual).replaceAll(/\s+/g, " ")}`;
  const place = error?.stacks?.find((frame) => frame.file.endsWith(file));
  return `${file}${place ? `:${place.line}` : ""} ${entity.fullName ?? ""}: ${error?.message}${found}`;
}
