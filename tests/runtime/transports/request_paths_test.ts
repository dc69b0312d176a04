/** Requests as health checks, proxies and old clients write them, byte by byte, on this runtime's own server. */
// test: every runtime
import assert from "node:assert/strict";
import { connect } from "node:net";
import { after, before, test } from "node:test";
import { createService, type Service, SILENT } from "../../../mod.ts";
import { definition } from "../../support/worlds/service_world.ts";

let service: Service;
before(async () => {
  service = createService({ registry: "memory", broker: "memory", log: SILENT })
    .handle(definition, { hello: () => "hi", hang: () => {} })
    .app((app) => app.all("*", (c) => c.text(`own ${c.req.path}`)));
  await service.start();
});
after(() => service.stop());

/** Status and body of the answer to a request. */
function ask(first: string, rest = ""): Promise<string> {
  const port = Number(service.address!.split(":")[1]);
  return new Promise((resolve, reject) => {
    let answer = "";
    const socket = connect(
      port,
      "127.0.0.1",
      () => socket.write(`${first}\r\n${rest}${rest.endsWith("}") ? "" : "\r\n"}`),
    );
    socket.on("data", (data) => {
      answer += data;
      const [head = "", body] = answer.split("\r\n\r\n");
      const length = Number(/content-length: (\d+)/i.exec(head)?.[1] ?? 0);
      if (body === undefined || (body.length < length && !first.startsWith("HEAD"))) return;
      resolve(`${head.split(" ")[1]} ${body}`.trim());
      socket.destroy();
    });
    socket.on("error", reject);
  });
}

const HOST = "Host: localhost\r\n";
const INPUT = "Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}";

test("a health check works in HTTP/1.0 without a Host header, as HAProxy sends it, and through a proxy", async () => {
  for (
    const [first, rest] of [
      ["GET /healthz HTTP/1.0"],
      ["OPTIONS /healthz HTTP/1.0"],
      ["GET http://greeter.example/healthz HTTP/1.1", HOST],
      ["GET /x/../healthz HTTP/1.1", HOST],
      ["GET /x/%2e%2e/healthz?y HTTP/1.1", HOST],
    ] as const
  ) assert.match(await ask(first, rest), /^200 \{"status":"ok"/, first);
  assert.equal(await ask("HEAD /healthz HTTP/1.0"), "200");
});

test("a call is recognized by its path, and similar paths reach custom routes", async () => {
  assert.equal(await ask("POST /greeter.Greeter/Hello HTTP/1.0", INPUT), '200 "hi"');
  assert.equal(
    await ask("POST http://a.example/greeter.Greeter/Hello HTTP/1.1", HOST + INPUT),
    '200 "hi"',
  );
  assert.equal(await ask("POST /index.php/login HTTP/1.1", HOST + INPUT), "200 own /index.php/login");
  assert.equal(await ask("POST /index.php/login HTTP/1.0", INPUT), "200 own /index.php/login");
  assert.equal(await ask("GET //healthz HTTP/1.1", HOST), "200 own //healthz");
  assert.match(
    await ask("POST /greeter.Greeter/hello HTTP/1.1", HOST + INPUT),
    /^404 .*it has Greeter\.Hello/,
  );
  assert.equal(await ask("POST /other.Other/Hello HTTP/1.1", HOST + INPUT), "200 own /other.Other/Hello");
});
