/**
 * nginx for tests.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { until } from "../../testing/conformance/real_time.ts";
import { pathOf } from "../../tools/programs.ts";
import { type Spawned, spawnProgram } from "./processes.ts";

/** Starts nginx with the directives of its block `http`. It keeps all its files in `folder`. */
export async function startNginx(folder: string, http: string): Promise<Spawned> {
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) =>
    `${name}_temp_path ${name};`
  );
  await writeFile(
    join(folder, "nginx.conf"),
    `daemon off; master_process off; pid pid; events {} http { access_log off; ${paths.join(" ")} ${http} }`,
  );
  const nginx = spawnProgram(pathOf("nginx"), { args: ["-p", folder, "-c", "nginx.conf", "-e", "log"] });
  await until(() => existsSync(join(folder, "pid")));
  return nginx;
}
