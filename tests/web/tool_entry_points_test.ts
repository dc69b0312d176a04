/** The tools that offer the methods of a mesh expose the same methods, and refuse the same arguments. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { z } from "zod";
import { createService, Method, Service } from "../../mod.ts";
import { allow, allowPublic } from "../../os/mod.ts";
import { streamTestCall } from "../../toolkit/dashboard/internal/call.ts";
import { readCommandLine } from "../../toolkit/process/command_line.ts";
import { runMuon, startMuon } from "../support/command.ts";
import { doorAt, IN_PROCESS } from "../support/entry_points.ts";

const ran = [];
const Prune = z.object({
  dryRun: z.boolean().optional(),
  shelves: z.array(z.object({ keepNew: z.boolean().optional() })).optional(),
  extra: z.looseObject({ a: z.int().optional() }).optional(),
});

@Service("shop.users")
class Users {
  @Method({ interceptors: [allow("*")] })
  me() {}
  @Method()
  hashes() {
    ran.push("hashes");
  }
  @Method({ input: Prune, interceptors: [allowPublic] })
  prune(input) {
    ran.push(input);
  }
}

@Service("shop.payments")
class Payments {
  @Method()
  cards() {
    ran.push("cards");
  }
}

const warnings = [];
const code = { ...IN_PROCESS, log: { ...IN_PROCESS.log, warn: (_, fields) => warnings.push(fields) } };
const service = createService(IN_PROCESS).handle(Users).handle(Payments);
before(() => service.start());
after(() => service.stop());

/** Starts a command that serves HTTP, and passes `use` a function that posts JSON to it. */
async function served(name, flags, use) {
  await using muon = startMuon(`${name} --${name}_address 127.0.0.1:0 ${flags}`, { code });
  const { address, send } = doorAt(await muon.printed(/http:\/\/([\d.:]+)/));
  const headers = { "content-type": "application/json" };
  return await use(
    async (path, body) => (await send(`POST ${path}`, { headers, body: JSON.stringify(body) })).text,
    address,
  );
}

const commandOf = ({ service, method, input }) => `call ${service} ${method} '${JSON.stringify(input)}'`;

/** Each makes one call with the given flags, and returns the response as text. */
const WITH_EXPOSE = {
  mcp: (flags, { service, method, input }) =>
    served("mcp", `${flags} --allow_changes`, (post) => {
      const params = { name: `${service}_${method}`.replaceAll(".", "_"), arguments: input };
      return post("/mcp", { jsonrpc: "2.0", id: 1, method: "tools/call", params });
    }),
  bot: (flags, call) => runMuon(`bot ${flags}`, { code, stdin: `${commandOf(call)}\n` }),
  sidecar: (flags, { service, method, input }) =>
    served("sidecar", flags, (post) => post(`/${service}/${method}`, input)),
  "sidecar /rpc": (flags, { service, method, input }) =>
    served("sidecar", flags, (post) => post("/rpc", { service, method, request: input })),
  "--proxy_address": (flags, call) =>
    served(
      "sidecar",
      flags,
      (_, address) => runMuon(`${commandOf(call)} --proxy_address ${address}`, { code }),
    ),
};
const gateway = (flags, { service, method, input }) =>
  served("api", flags, (post) => post(`/${service}/${method}`, input));
const WITHOUT_EXPOSE = {
  call: (_, call) => runMuon(commandOf(call), { code }),
  async dashboard(_, { service, input }) {
    await using line = await readCommandLine([], { flags: {}, code });
    const request = { service, endpoint: "Users.Prune", input, asJson: true };
    return await (await streamTestCall(line, request, new AbortController().signal)).text();
  },
};

const HASHES = { service: "shop.users", method: "hashes", input: {} };
const CARDS = { service: "shop.payments", method: "cards", input: {} };

for (const [name, call] of Object.entries({ gateway, ...WITH_EXPOSE })) {
  test(`${name}: a pattern opens no unguarded method of a service with guards, and no excluded one`, async () => {
    const ranWith = async (patterns, method) => {
      await call(`--expose ${patterns}${name === "gateway" ? " --api_expect shop.payments" : ""}`, method);
      return ran.splice(0).join();
    };
    assert.equal(await ranWith("shop.*", HASHES), "");
    assert.equal(await ranWith("shop.users", HASHES), "");
    assert.equal(await ranWith("shop.users.hashes", HASHES), "hashes");
    assert.equal(await ranWith("shop.*,!shop.payments", CARDS), "");
    assert.equal(await ranWith("shop.*,!shop.payments.cards", CARDS), "");
    if (name !== "gateway") assert.equal(await ranWith("shop.*,!shop.users", CARDS), "cards");
  });
}

for (const [name, call] of Object.entries(WITH_EXPOSE)) {
  test(`${name}: a typo in an exclusion closes the wildcard, and is logged`, async () => {
    warnings.length = 0;
    await call("--expose shop.*,!shop.payment", CARDS);
    assert.deepEqual(ran.splice(0), []);
    assert.deepEqual(warnings, [{ exclusion: "!shop.payment" }]);
  });
}

test("gateway: an exclusion of a service that is not expected fails the start", async () => {
  const output = await runMuon("api --api_address :0 --expose shop.*,!shop.payment", { code });
  assert.match(output, /!shop.payment .* none of the expected services[^]*exit 2/);
});

test("without --expose, a local sidecar and the terminal's bot call every method", async () => {
  for (const call of [WITH_EXPOSE.sidecar, WITH_EXPOSE.bot]) await call("", HASHES);
  assert.deepEqual(ran.splice(0), ["hashes", "hashes"]);
});

for (const [name, call] of Object.entries({ ...WITH_EXPOSE, ...WITHOUT_EXPOSE })) {
  test(`${name}: an unknown field is refused before the call`, async () => {
    const prune = (input) => call("--expose shop.*", { service: "shop.users", method: "prune", input });
    assert.match(await prune({ dry_run: true }), /The method has no field dry_run; did you mean dryRun\?/);
    assert.match(
      await prune({ shelves: [{}, { kepNew: true }] }),
      /The method has no field shelves.1.kepNew;/,
    );
    assert.deepEqual(ran.splice(0), []);
    const input = { dryRun: true, shelves: [{ keepNew: true }], extra: { b: 1 } };
    await prune(input);
    assert.deepEqual(ran.splice(0), [input]);
  });
}

test("sidecar: an unknown field gets 400, also in the query", async () => {
  await served("sidecar", "", async (_, address) => {
    for (const [query, body] of [["", '{"dry_run":true}'], ["?dry_run=true", "{}"]]) {
      const response = await fetch(`http://${address}/shop.users/prune${query}`, {
        method: "POST",
        body,
        headers: { "content-type": "application/json" },
      });
      assert.equal(response.status, 400, await response.text());
    }
  });
  assert.deepEqual(ran.splice(0), []);
});
