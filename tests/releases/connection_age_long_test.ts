import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { lastRelease } from "../support/releases.ts";
import { callThroughRenewal } from "../support/suites/connection_age.ts";

const { commit, folder, skip } = lastRelease();

for (const transport of ["ws", "grpc", "http"]) {
  test(
    `${transport}: a caller of ${commit} loses no call to the maximum age of connections`,
    { skip },
    async () => {
      await callThroughRenewal(transport, await import(pathToFileURL(join(folder, "mod.ts")).href));
    },
  );
}
