// test: once
// test: own process
/** A store or a broker that is down at the start, or refuses the login: the servers that start slowly or are rare. */
import { once } from "node:events";
import { createServer } from "node:http";
import process from "node:process";
import { after } from "node:test";
import { hostedKafka } from "../../../tools/servers/kafka.ts";
import { emulatorVariables } from "../../../tools/servers/pubsub.ts";
import { testOutages } from "../../support/server_outages.ts";

const wrongPassword = (url) => url.replace("s3cret", "wrong");

const nsqLogins = createServer((request, response) => {
  const isKnown = new URL(request.url, "http://authd").searchParams.get("secret") === "s3cret";
  const rights = { permissions: ["subscribe", "publish"], topic: ".*", channels: [".*"] };
  response.end(JSON.stringify({ ttl: 600, authorizations: isKnown ? [rights] : [] }));
}).listen(0, "127.0.0.1");
await once(nsqLogins, "listening");
after(() => void nsqLogins.close().closeAllConnections());

async function enableEtcdLogins({ url }) {
  const call = (path, body) =>
    fetch(`${url}/v3/auth/${path}`, { method: "POST", body: JSON.stringify(body) }).then((r) => r.text());
  await call("user/add", { name: "root", password: "s3cret" });
  await call("role/add", { name: "root" });
  await call("user/grant", { user: "root", role: "root" });
  await call("enable", {});
}

testOutages([
  {
    server: "rabbitmq",
    parts: ["broker"],
    urls: ({ url }) => ({ broker: url }),
    withWrongLogin: (url) => url.replace("//", "//guest:wrong@"),
  },
  {
    server: "kafka",
    start: { kind: hostedKafka(["ann"]) },
    parts: ["broker"],
    // The first port needs no login, and the third does.
    urls: ({ url }) => ({ broker: url }),
    withWrongLogin: (_url, { setup }) => `kafka://ann:wrong@127.0.0.1:${setup.ports[2]}?mechanism=plain`,
  },
  {
    server: "nsq",
    start: { args: [`--auth-http-address=127.0.0.1:${nsqLogins.address().port}`] },
    parts: ["broker"],
    urls: ({ address }) => ({ broker: `nsq://:s3cret@${address}` }),
    withWrongLogin: wrongPassword,
  },
  {
    server: "pubsub",
    prepare: ({ address }) => Object.assign(process.env, emulatorVariables(address)),
    parts: ["broker"],
    urls: ({ url }) => ({ broker: url }),
  },
  {
    server: "etcd",
    prepare: enableEtcdLogins,
    parts: ["store"],
    urls: ({ address }) => ({ store: `etcd://root:s3cret@${address}` }),
    withWrongLogin: wrongPassword,
  },
  { server: "consul", parts: ["store"], urls: ({ address }) => ({ store: `consul://${address}` }) },
  { server: "memcached", parts: ["store"], urls: ({ url }) => ({ store: url }) },
]);
