import assert from "node:assert/strict";
import { connect } from "node:tls";
import { test } from "node:test";
import { ownSystem } from "../../../tests/support/own_adapter.ts";
import { CLIENT_CERT, CLIENT_KEY, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { jsonLogger } from "../../base/log/log.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { Origins } from "../../config/internal/setting_source.ts";
import { RENEWAL, renewTls } from "./tls_renewal.ts";

/** Whose certificate a port shows. */
function shownAt(address: string): Promise<string> {
  const port = Number(address.split(":")[1]);
  return new Promise((resolve, reject) => {
    const socket = connect({ port, host: "127.0.0.1", rejectUnauthorized: false }, () => {
      resolve(String(socket.getPeerCertificate().subject.CN));
      socket.destroy();
    });
    socket.on("error", reject);
  });
}

test("new connections get a renewed certificate, once its key is there too", async () => {
  const { platform } = ownSystem();
  const clock = new VirtualClock();
  const lines: string[] = [];
  await using host = await platform.serve({ tls: { cert: SERVER_CERT, key: SERVER_KEY, renewable: true } });
  const tls = { cert: SERVER_CERT, key: SERVER_KEY };
  let files = { ...tls };
  await using _renewal = renewTls({
    system: { clock, platform },
    log: jsonLogger((line) => lines.push(JSON.parse(line).message)),
    origins: new Origins(),
    tls,
    read: () => files,
    hosts: () => [host],
  });
  const address = host.addresses[0]!;
  const before = await shownAt(address);
  await clock.advance(RENEWAL);
  assert.deepEqual(lines, [], "nothing is new");

  files = { cert: CLIENT_CERT, key: SERVER_KEY };
  await clock.advance(RENEWAL);
  assert.deepEqual(lines, ["cannot renew the certificates; the old ones stay"]);
  assert.equal(await shownAt(address), before);

  files = { cert: CLIENT_CERT, key: CLIENT_KEY };
  await clock.advance(RENEWAL);
  assert.equal(lines.at(-1), "the certificates are renewed");
  assert.notEqual(await shownAt(address), before);
  assert.equal(tls.cert, CLIENT_CERT, "shown to nodes that are called, too");
});
