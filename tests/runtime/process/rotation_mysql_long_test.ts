import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { SERVERS } from "../../../tools/servers/servers.ts";
import { openStore } from "../../support/engines.ts";
import { CLIENT, filesWith, NEXT, SERVER } from "../../support/rotation.ts";

test("MariaDB: new connections have the new certificates", { skip: without("mariadb") }, async () => {
  let pems = SERVER;
  await using server = await startServer("mariadb", {
    kind: {
      command(setup) {
        const files = Object.entries(pems).map(([name, pem]) => {
          writeFileSync(join(setup.folder, name), pem);
          return `--ssl-${name}=${join(setup.folder, name)}`;
        });
        return [...SERVERS.mariadb.command(setup), ...files];
      },
    },
  });
  using files = filesWith(CLIENT);
  const query = Object.keys(CLIENT).map((part) => `ssl-${part}=${files.path(part)}`).join("&");
  await using store = await openStore(`${server.url}?${query}`);
  assert.ok(await store.kv.commit([{ key: "a", value: new Uint8Array(1) }]));
  await server.kill();
  pems = NEXT;
  files.write(NEXT);
  await server.restart();
  await until(() => store.kv.commit([{ key: "b", value: new Uint8Array(1) }]), { despiteErrors: true });
});
