/**
 * Prometheus from Debian, with `promtool` beside it, which conda-forge's package lacks.
 *
 * @module
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ServerKind } from "./kind.ts";
import { httpAnswers } from "./probes.ts";

/** The server `prometheus`. It scrapes nothing, unless a test replaces `prepare`. */
export const PROMETHEUS: ServerKind = {
  program: "prometheus",
  // Only long tests use it, so it names no package for `.ci/setup` to install.
  hint: "Debian: apt-get install --no-install-recommends prometheus",
  url: (port) => `http://127.0.0.1:${port}`,
  attempt: (port) => `curl http://127.0.0.1:${port}/api/v1/alerts`,
  prepare: ({ folder }) => writeFileSync(join(folder, "prometheus.yml"), ""),
  command: ({ program, folder, ports: [port] }) => [
    program,
    `--config.file=${join(folder, "prometheus.yml")}`,
    `--storage.tsdb.path=${join(folder, "data")}`,
    `--web.listen-address=127.0.0.1:${port}`,
  ],
  ready: ({ ports: [port] }) => httpAnswers(`http://127.0.0.1:${port}/-/ready`, /Ready/),
};
