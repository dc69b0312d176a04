import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { system } from "../../../mod.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { CA_CERT, CLIENT_CERT, CLIENT_KEY, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { connectNats } from "./nats.ts";

test(
  "the error for a missing client certificate says how to name one",
  { skip: without("nats") },
  async () => {
    const files = { ca: CA_CERT, cert: SERVER_CERT, key: SERVER_KEY };
    await using server = await startServer("nats", {
      args: ["--tlsverify", "--tlscacert", "ca", "--tlscert", "cert", "--tlskey", "key"],
      kind: {
        prepare({ folder }) {
          for (const [name, pem] of Object.entries(files)) writeFileSync(join(folder, name), pem);
        },
      },
    });
    const { clock } = await system();
    const open = (tls) => connectNats({ address: `tls://${server.address}`, clock, log: SILENT, tls });
    await assert.rejects(open({ ca: CA_CERT }), /client certificate.*NATS_CERT and NATS_KEY/);
    await using nats = await open({ ca: CA_CERT, cert: CLIENT_CERT, key: CLIENT_KEY });
    await nats.connection.flush();
  },
);
