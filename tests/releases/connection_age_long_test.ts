import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { releasesSince } from "./stored/fixture.ts";
import { release } from "../support/releases.ts";
import { callThroughRenewal } from "../support/suites/connection_age.ts";

for (const { commit, folder, skip } of releasesSince("7c65f33").map(release)) {
  for (const transport of ["ws", "grpc", "http"]) {
    test(
      `${transport}: a caller of ${commit} loses no call to the maximum age of connections`,
      { skip },
      async () => {
        await callThroughRenewal(transport, await import(pathToFileURL(join(folder, "mod.ts")).href));
      },
    );
  }
}
