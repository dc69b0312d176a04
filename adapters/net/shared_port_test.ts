// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, Server } from "node:net";
import process from "node:process";
import { test } from "node:test";
import { NEEDS_LINUX } from "../../tests/support/systems.ts";
import { serveNet } from "./net_host.ts";

const PROTOCOLS = {
  "node:http": (body: string) => ({ fetch: () => new Response(body) }),
  "the fast path": (body: string) => ({
    fetch: assert.fail,
    answer: () => ({ status: 200, headers: {}, body }),
  }),
};

for (const [name, protocol] of Object.entries(PROTOCOLS)) {
  test(
    `${name}: after a handover, an open connection gets a last response, and new ones reach the other host`,
    { skip: NEEDS_LINUX },
    async () => {
      const serve = async (text: string, port = 0) => {
        const host = await serveNet({ port, reusePort: true });
        host.mount({ name: text, matches: () => true, ...protocol(text) });
        return host;
      };
      await using old = await serve("old");
      const port = Number(old.addresses[0].split(":")[1]);
      const open = connect(port, "127.0.0.1");
      await once(open, "connect");
      await using _ = await serve("new", port);
      const handedOver = old.handOver(new AbortController().signal);
      for (let turn = 0; turn < 10; turn++) await new Promise((next) => setImmediate(next));
      open.write("GET / HTTP/1.1\r\nhost: muon\r\n\r\n");
      assert.match((await open.toArray()).join(""), /^HTTP\/1.1 200 [^]*connection: close[^]*old/i);
      await handedOver;
      assert.equal(await (await fetch(`http://127.0.0.1:${port}`)).text(), "new");
      await assert.rejects(serveNet({ port }), /the address is in use/);
    },
  );
}

test("another system than Linux refuses to share a port", async (t) => {
  const real = Object.getOwnPropertyDescriptor(process, "platform");
  t.after(() => Object.defineProperty(process, "platform", real));
  await import("./shared_port.ts");
  Object.defineProperty(process, "platform", { value: "darwin", configurable: true });
  await assert.rejects(serveNet({ reusePort: true }), /needs Linux, and this system is darwin; leave out/);
});

test("a runtime that ignores the option refuses to share a port", { skip: NEEDS_LINUX }, async (t) => {
  const { listen } = Server.prototype;
  t.after(() => Server.prototype.listen = listen);
  Server.prototype.listen = function (options) {
    return listen.call(this, { ...options, reusePort: false });
  };
  await assert.rejects(serveNet({ reusePort: true }), /SO_REUSEPORT does not work here/);
});
