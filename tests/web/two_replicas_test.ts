/** An application with a login, a table, an event and a job goes from a laptop to two replicas behind nginx. */
// test: once
// test: very heavy
// test: posix
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { createService, Method, Service, Subscribe } from "../../mod.ts";
import { accountOf, allow, allowPublic, Every, sessions, table } from "../../os/mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { newMachine } from "../support/empty_machine.ts";
import { startNginx } from "../support/nginx.ts";
import { rawRequest } from "../support/raw_http.ts";
import { ownedDatabase } from "../support/sql_databases.ts";

const orders = table("orders", z.object({ customer: z.string() }));

/** Returns the service on a machine of its own. `done` gets what its handlers do. */
async function shopWith(variables, { site = {}, done = [] } = {}) {
  @Service("shop", { uses: [orders] })
  class Shop {
    @Method({ output: z.string(), http: "POST /login", interceptors: [allowPublic] })
    login(_, ctx) {
      return ctx.use(sessions).start({ id: "ada" });
    }
    @Method({ input: z.object({ id: z.string() }), http: "POST /orders/:id", interceptors: [allow("*")] })
    async order({ id }, ctx) {
      await ctx.use(orders).set(id, { customer: accountOf(ctx).id });
      await ctx.publish("ordered", id);
    }
    @Method({ output: z.number(), http: "GET /count", interceptors: [allow("*")] })
    count(_, ctx) {
      return ctx.use(orders).count({});
    }
    @Subscribe("ordered", { queue: "mail" })
    mail(id) {
      done.push(`mail ${id}`);
    }
    @Every(1_000)
    tidy({ time }) {
      done.push(`job ${time}`);
    }
  }
  return createService({ ...(await newMachine()).with(variables), web: defineWeb(site) }).handle(Shop);
}

/** Logs in, places orders, and returns the counts that some further requests see. */
async function shopAt(address, headers = {}) {
  const send = async (line, more) => {
    const { status, bytes } = await rawRequest(address, line, { headers: { ...headers, ...more } });
    assert.ok(status < 300, `${line}: ${status} ${bytes}`);
    return JSON.parse(String(bytes) || "null");
  };
  const login = { authorization: `Bearer ${await send("POST /login")}` };
  for (const id of "abcd") await send(`POST /orders/${id}`, login);
  return [await send("GET /count", login), await send("GET /count", login)];
}

test("the first start in production names all that is missing, and no request is refused after it", {
  skip: without("nginx", "postgres"),
}, async () => {
  await using stack = new AsyncDisposableStack();
  {
    await using laptop = await shopWith({ MUON_PUBLIC_ADDRESS: "127.0.0.1:0" });
    await laptop.start();
    assert.deepEqual(await shopAt(laptop.publicAddress), [4, 4]);
  }

  const open = { MUON_PUBLIC_ADDRESS: "0.0.0.0:0" };
  const { errors } = await (await shopWith(open)).start().catch((error) => error);
  const cures = [/--insecure/, /hosts: \["shop.example"\]/, /MUON_BROKER/, /MUON_KV/];
  assert.equal(errors.length, cures.length, errors.join("\n"));
  cures.forEach((cure, index) => assert.match(errors[index].message, cure));

  const { url } = stack.use(await ownedDatabase("postgres"));
  const variables = { ...open, MUON_INSECURE: "true", MUON_KV: url, MUON_BROKER: url };
  const done = [];
  const servers = [];
  for (const _ of [1, 2]) {
    const replica = stack.use(await shopWith(variables, { site: { hosts: ["shop.example"] }, done }));
    await replica.start();
    servers.push(`server ${replica.publicAddress.replace("0.0.0.0", "127.0.0.1")};`);
  }
  const folder = stack.adopt(
    mkdtempSync(join(tmpdir(), "muon-replicas-")),
    (path) => rmSync(path, { recursive: true }),
  );
  const [port] = await freePorts(1);
  const location =
    "proxy_pass http://site; proxy_set_header Host $host; proxy_set_header X-Forwarded-For $remote_addr;";
  stack.use(
    await startNginx(
      folder,
      `upstream site { ${
        servers.join(" ")
      } } server { listen 127.0.0.1:${port}; location / { ${location} } }`,
    ),
  );
  assert.deepEqual(await shopAt(`127.0.0.1:${port}`, { host: "shop.example" }), [4, 4]);
  const doneOf = (kind) => done.filter((line) => line.startsWith(kind));
  await until(() => doneOf("mail").length >= 4 && doneOf("job").length >= 3);
  assert.deepEqual(done, [...new Set(done)], "each event and each run of the job happens once");
});
