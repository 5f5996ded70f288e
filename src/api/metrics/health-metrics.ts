import { gauge, type Metrics } from "./sources.ts";

export const HEALTH_METRICS: Metrics = {
  starling_health_check_status: gauge(
    "For each check of GET /cluster/health: 0 it passes, 1 it warns, 2 it fails.",
    ({ checks }) =>
      checks.map(({ name, ok, warning }) => ({ labels: { check: name }, value: ok ? Number(warning === true) : 2 })),
  ),
};
