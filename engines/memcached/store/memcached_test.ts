// test: slow, on deno
/** The store `memcached`, on Debian's server. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { connect, createService, type MeshOptions, system } from "../../../mod.ts";
import { ownerOf } from "../../../runtime/selector/strategies/rendezvous.ts";
import { testKv } from "../../../testing/conformance/kv.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { CA_CERT, CLIENT_CERT, CLIENT_KEY, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { recovered } from "../../../tests/support/faulty_store.ts";
import { harnessOf, withStore } from "../../../tests/support/stores.ts";
import { without } from "../../../tools/programs.ts";
import { tcpAnswers } from "../../../tools/servers/probes.ts";
import { type Server, startServer } from "../../../tools/servers/server.ts";
import { kv, lock } from "../../../os/mod.ts";
import { stores } from "../../../os/kv/stores.ts";

const machine = await system();
const skip = without("memcached");
const pages = kv("pages", z.string());

async function open(url: string, options: MeshOptions = {}) {
  const mesh = await connect({ ...withStore({ kv: url }), ...options });
  return { mesh, bucket: mesh.use(pages), [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]() };
}

async function start(url: string, options: MeshOptions = {}) {
  await using service = createService({ ...withStore({ kv: url }), name: "shop", uses: [pages], ...options });
  await service.start();
}

/** Writes files to the server's folder, where it starts. */
function withFiles(files: Record<string, string>) {
  return ({ folder }: Server["setup"]) => {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  };
}

const shared: Server[] = [];
after(() => Promise.all(shared.map((server) => server[Symbol.asyncDispose]())));

testKv({
  name: "memcached",
  skip,
  async create() {
    while (shared.length < 2) shared.push(await startServer("memcached"));
    for (const { port } of shared) assert.ok(await tcpAnswers(port, "flush_all\r\n", /OK/));
    // An entry lives up to a second longer than its ttl.
    const time = { system: machine, advance: (ms: number) => sleep(ms + 300) };
    return await harnessOf({ kv: `${shared[0]!.url},${shared[1]!.address}` }, { time });
  },
});

test("other clients read and write plain JSON, and each namespace has its keys", { skip }, async () => {
  await using server = await startServer("memcached");
  await using plain = await open(server.url);
  await using staging = await open(server.url, { namespace: "staging" });
  await plain.bucket.set("é", "one");
  assert.equal(await staging.bucket.get("é"), undefined);
  await staging.bucket.set("é", "two");
  assert.ok(await tcpAnswers(server.port, "get muon/pages/é\r\n", /^VALUE \S+ 0 5\r\n"one"/));
  assert.ok(await tcpAnswers(server.port, "get muon@staging/pages/é\r\n", /"two"/));
  assert.ok(await tcpAnswers(server.port, 'set muon/pages/b 0 0 7\r\n"three"\r\n', /^STORED/));
  assert.equal(await plain.bucket.update("b", (old) => `${old}!`), "three!");
});

test(
  "keys with spaces, or above 250 bytes, are hashed, and a ttl above 30 days is no date",
  { skip },
  async () => {
    await using server = await startServer("memcached");
    await using client = await open(server.url);
    const keys = ["a", "a b", "a v", "k".repeat(239), "k".repeat(240), "é".repeat(120), "k".repeat(512)];
    for (const key of keys) await client.bucket.set(key, key, { ttl: 20 * 365 * 86_400_000 });
    assert.deepEqual(await Promise.all(keys.map((key) => client.bucket.get(key))), keys);
    const hash = createHash("sha256").update("pages/a b").digest("hex");
    assert.ok(await tcpAnswers(server.port, `mg muon#${hash} v t\r\n`, /^VA 5 t259\d{4}\r\n"a b"/));
    const store = await client.mesh.use(stores).of("").open();
    assert.equal(await store.get("x\r\nflush_all"), undefined);
    assert.equal(await client.bucket.get("a"), "a");
  },
);

test("too large a value fails alone, also one of another client", { skip }, async () => {
  await using server = await startServer("memcached");
  await using small = await open(`${server.url}?max_value=100`);
  await using large = await open(`${server.url}?max_value=2000000`);
  const [over, fits] = [
    large.bucket.set("a", "x".repeat(2 ** 20)),
    large.bucket.set("b", "x".repeat(200_000)),
  ];
  await assert.rejects(over, { status: "resource_exhausted", message: /too large/ });
  await fits;
  const [read, other] = [small.bucket.get("b"), small.bucket.get("a")];
  await assert.rejects(read, /raise \?max_value/);
  assert.equal(await other, undefined);
});

test("only the keys of a dead server are unavailable, and they do not move", { skip }, async () => {
  await using a = await startServer("memcached");
  await using b = await startServer("memcached");
  const keys = Array.from({ length: 40 }, (_, n) => String(n));
  await using writer = await open(`${a.url},${b.address}`);
  for (const key of keys) await writer.bucket.set(key, key);
  await b.kill();
  await using reader = await open(`${b.url},${a.address}`);
  await reader.mesh.use(stores).of("").ready();
  const lost = keys.filter((key) => ownerOf(`pages/${key}`, [a.address, b.address]) === b.address);
  for (const key of keys) {
    if (!lost.includes(key)) assert.equal(await reader.bucket.get(key), key);
    else await assert.rejects(reader.bucket.set(key, ""), { status: "unavailable", message: /refused/ });
  }
  await b.restart();
  assert.equal(await recovered(() => writer.bucket.get(lost[0]!)), undefined);
  await Promise.all([a.kill(), b.kill()]);
  await assert.rejects(reader.mesh.use(stores).of("").ready(), { status: "unavailable" });
});

test("a silent server loses its connection, and a write to it has an unknown outcome", { skip }, async () => {
  await using server = await startServer("memcached");
  const clock = new VirtualClock();
  await using client = await open(server.url, { system: { ...machine, clock } });
  await client.bucket.set("a", "one");
  const store = await client.mesh.use(stores).of("").open();
  {
    using _ = server.freeze();
    // The signal may take a moment.
    while (await tcpAnswers(server.port, "mn\r\n", /MN/));
    let error: Error | undefined;
    store.commit([{ key: "pages/b", value: null }]).catch((thrown) => error = thrown);
    while (error === undefined) await sleep(1).then(() => clock.advance(1_000));
    assert.match(error.message, /no response.*unknown whether the write has happened/);
  }
  assert.equal(await client.bucket.get("a"), "one");
});

test(
  "a wrong login fails the start, and a server without accounts never gets the password",
  { skip },
  async () => {
    const kind = { prepare: withFiles({ users: "ann:s3cret\n" }) };
    await using server = await startServer("memcached", { args: ["-Y", "users"], kind });
    await assert.rejects(start(server.url), /needs a login/);
    await assert.rejects(
      start(`memcached://ann:hunter2@${server.address}`),
      ({ message }: Error) =>
        /refuses the user or the password/.test(message) && !message.includes("hunter2"),
    );
    await using client = await open(`memcached://ann:s3cret@${server.address}`);
    await client.bucket.set("a", "one");
    await server.restart();
    await recovered(() => client.bucket.set("a", "two"));
    await using anyone = await startServer("memcached");
    await start(`memcached://ann:s3cret@${anyone.address}`);
    // The one write is the probe.
    assert.ok(await tcpAnswers(anyone.port, "stats\r\n", /cmd_set 1\r/));
  },
);

test("errors say that a server has no TLS, and which stores keep a ttl", { skip }, async () => {
  const plain = createServer((socket) => socket.on("error", () => {}).resume().end("ERROR\r\n"));
  await once(plain.listen(0, "127.0.0.1"), "listening");
  const url = `memcached://127.0.0.1:${(plain.address() as AddressInfo).port}?tls=true`;
  await assert.rejects(start(url), /does not seem to speak TLS/).finally(() => plain.close());
  await using server = await startServer("memcached");
  await using client = await open(server.url);
  await assert.rejects(
    client.bucket.set("a", "one", { keepTtl: true }),
    /Choose ring, .*mysql.*consul or nats/,
  );
});

test("TLS checks the server's certificate, and shows that of the client", { skip }, async () => {
  const prepare = withFiles({ cert: SERVER_CERT, key: SERVER_KEY, ca: CA_CERT });
  await using server = await startServer("memcached", {
    args: ["-v", "-Z", "-o", "ssl_chain_cert=cert,ssl_key=key,ssl_ca_cert=ca,ssl_verify_mode=2"],
    kind: {
      prepare,
      ready: ({ ports }) =>
        machine.platform.dialSocket!(`127.0.0.1:${ports[0]}`, { tls: undefined })
          .then((socket) => (socket.terminate(), true), () => false),
    },
  });
  const url = `${server.url}?tls=true`;
  await using client = await open(url, { tls: { ca: CA_CERT, cert: CLIENT_CERT, key: CLIENT_KEY } });
  await client.bucket.set("a", "x".repeat(100_000));
  assert.equal((await client.bucket.get("a"))?.length, 100_000);
  await assert.rejects(start(url), /certificate/);
  await using anonymous = await open(url, { tls: { ca: CA_CERT } });
  await assert.rejects(anonymous.bucket.get("a"), /certificate/);
  await using plain = await open(server.url);
  await assert.rejects(plain.bucket.get("a"), /\?tls=true/);
});

test(
  "the start refuses locks, a server without revisions, another program, and a wrong address",
  { skip },
  async () => {
    await using server = await startServer("memcached");
    await assert.rejects(
      start(server.url, { uses: [lock("report")] }),
      /memcached is a cache.*muon.locks=URL/,
    );
    await using fixed = await startServer("memcached", { args: ["--disable-cas"] });
    await assert.rejects(start(`${server.url},${fixed.address}`), /without --disable-cas/);
    for (
      const [reply, error] of [["ERROR\r\n", /1\.6\.10/], [
        "HTTP/1.1 400\r\n",
        /not one of memcached/,
      ]] as const
    ) {
      await using other = createServer((socket) =>
        socket.on("data", () => socket.write(reply)).on("error", () => {})
      );
      await once(other.listen(0, "127.0.0.1"), "listening");
      await assert.rejects(start(`memcached://127.0.0.1:${(other.address() as AddressInfo).port}`), error);
    }
    await assert.rejects(start(`${server.url}/0`), /A path would not/);
    await assert.rejects(start(`memcached://ann@${server.address}`), /and a password/);
  },
);
