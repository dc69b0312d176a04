/** One start names all its problems, and `muon check` finds them without a server. */
import assert from "node:assert/strict";
import { createServer } from "node:net";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, MuonError, run, Service, Subscribe } from "../../../mod.ts";
import { allow, allowPublic, config, configStore, Every, kv, outbox, table } from "../../../os/mod.ts";
import { stores } from "../../../os/kv/stores.ts";
import { definePlugin } from "../../../plugin.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { defineWeb } from "../../../web/site/mod.ts";
import { newMachine } from "../../support/empty_machine.ts";

const prices = config("prices", z.object({ discount: z.number() }));
const mail = config("mail", z.object({ sender: z.string() }));
const books = table("books", z.object({ title: z.string() }));

@Service("shop", { uses: [books, prices, mail] })
class Shop {
  @Method({ http: "POST /books", interceptors: [allow()] })
  add() {}
  @Method({ http: "GET /books" })
  list() {}
  @Method({ http: "GET /books", interceptors: [allowPublic] })
  all() {}
  @Subscribe("sold", { queue: "shop" })
  sold() {}
  @Subscribe("returned", { queue: "shop" })
  returned() {}
  @Every("0 * * * *")
  count() {}
}

@Service("mailer")
class Mailer {
  @Method({ timout: 1 })
  send() {}
  @Method()
  *drafts() {}
}

@Service("stock")
class Stock {
  constructor(_warehouse) {}
}

@Service("plain")
class Plain {
  @Method()
  get() {}
}

const PUBLIC = { MUON_PUBLIC_ADDRESS: "0.0.0.0:0" };
const OF_CODE = [
  /Class Mailer .*\n {4}- .*timout.*\n {4}- .*synchronous generator/,
  /Class Stock .* pass an instance/,
  /Anyone could call shop\.list, .* add allow/,
  /The site cannot be served:\n {4}- .*GET \/books/,
];
const OF_SETTINGS = [
  /Will not listen on 0\.0\.0\.0:0 .* --insecure/,
  /needs the host names of its site/,
  /The subscription of "shop" to "sold" needs a broker/,
  /The resources .*"table books".* must name its store/,
  /The config prices .* set PRICES_DISCOUNT/,
  /The config mail .* set MAIL_SENDER/,
  /MUON_LOG_LEVL is unknown/,
];

/** Runs classes as a program does, and returns its exit code with the text of its failure. */
async function outcomeOf(classes, { machine, variables = {}, options = {}, platform = {} }) {
  const outcome = { text: "", output: "" };
  const own = {
    args: [],
    writeError: (text) => outcome.text += text,
    write: (text) => outcome.output += text,
    exit: (code) => outcome.code = code,
    ...platform,
  };
  await run(classes, {
    ...(machine ?? await newMachine()).with(variables, own),
    logFormat: "text",
    afterStart: (service) => void service.stop(),
    ...options,
  });
  return outcome;
}

/** Returns the problems that `muon check` gets from a program. `request` is `{}` for `--save` and `--against`. */
async function checked(classes, { variables, ...how }, request = { variables: {} }) {
  const { output } = await outcomeOf(classes, {
    ...how,
    variables: { ...variables, MUON_CHECK_REQUEST: JSON.stringify(request) },
    platform: { args: ["--describe"], serve: () => assert.fail("a check opens no port") },
  });
  return JSON.parse(output).problems ?? [];
}

function assertNames(text, problems) {
  for (const problem of problems) assert.match(text, problem);
  assert.match(text, new RegExp(`^The start has ${problems.length} problems:`));
}

const SMALL_APPLICATION = {
  variables: { ...PUBLIC, MUON_LOG_LEVL: "info" },
  options: { web: defineWeb({ expose: "!mailer" }) },
};

test("one start names the problems of all classes, configs, ports and the site", async () => {
  const { text, code } = await outcomeOf([Mailer, Shop, Stock], SMALL_APPLICATION);
  assertNames(text, [...OF_CODE, ...OF_SETTINGS]);
  assert.equal(code, 1);
});

test("a check names the same problems, and creates no file", async () => {
  const machine = await newMachine();
  const problems = await checked([Mailer, Shop, Stock], { ...SMALL_APPLICATION, machine });
  assert.deepEqual(machine.stateFiles(), []);
  const { text } = await outcomeOf([Mailer, Shop, Stock], SMALL_APPLICATION);
  const flat = (lines) => lines.replaceAll(/\s+/g, " ").trim();
  assert.deepEqual(problems.map(flat), text.split("\n  - ").slice(1).map(flat));
});

test("a check of the code leaves out the settings", async () => {
  assert.equal((await checked([Mailer, Shop, Stock], SMALL_APPLICATION, {})).length, OF_CODE.length);
});

test("a single problem keeps its error", async () => {
  const machine = await newMachine();
  await assert.rejects(outcomeOf([Stock], { machine }), (error) => {
    return error.constructor === TypeError && /^Class Stock .*new Stock\(…\)$/.test(error.message);
  });
  const start = (options) => createService({ ...machine.with(), ...options }).handle(Plain).start();
  await assert.rejects(start({ address: "0.0.0.0:0" }), (error) => error instanceof MuonError);
  await assert.rejects(
    start({ uses: [prices] }),
    (error) =>
      error.constructor === StartError && error.message.startsWith('The resource "config prices" cannot'),
  );
});

test("wrong settings are named together, and with the problems of the code", async () => {
  const variables = { MUON_LOG_LEVEL: "loud", MUON_INSECURE: "perhaps" };
  const wrong = [/MUON_LOG_LEVEL must be/, /MUON_INSECURE must be/];
  const alone = await outcomeOf([Plain], { variables });
  assertNames(alone.text, wrong);
  assert.equal(alone.code, 2);
  const { text } = await outcomeOf([Mailer, Shop, Stock], { ...SMALL_APPLICATION, variables });
  assertNames(text, [...wrong, ...OF_CODE]);
});

test("a start without its namespace names the other problems, and touches no data", async () => {
  const machine = await newMachine();
  const { files } = machine.with().system.platform;
  const platform = {
    inodeOf: () => 1,
    files: { ...files, read: () => Promise.resolve(utf8('{ "namespace": "shop" }')) },
  };
  const { text } = await outcomeOf([Plain, Stock], { machine, platform, options: { uses: [books, prices] } });
  assertNames(text, [/has no namespace/, /Class Stock/, /set PRICES_DISCOUNT/]);
  assert.deepEqual(machine.stateFiles(), []);
});

test("a plugin that cannot start hides no other problem", async () => {
  const create = () => assert.fail("the login is refused");
  const broker = definePlugin({ kind: "broker", name: "company", create })();
  const { text } = await outcomeOf([Plain], { options: { broker, uses: [prices] } });
  assertNames(text, [/the login is refused/, /set PRICES_DISCOUNT/]);
});

test("ports that are in use are named together, also beside another problem", async () => {
  await using stack = new AsyncDisposableStack();
  const taken = async () => {
    const server = createServer();
    await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
    stack.defer(() => new Promise((resolve) => server.close(resolve)));
    return `127.0.0.1:${server.address().port}`;
  };
  const variables = { MUON_SERVER_ADDRESS: await taken(), MUON_PUBLIC_ADDRESS: await taken() };
  const inUse = [/--server_address/, /--public_address/];
  const options = { web: defineWeb(), transport: "ws" };
  assertNames((await outcomeOf([Plain], { variables, options })).text, inUse);
  assertNames((await outcomeOf([Plain, Stock], { variables, options })).text, [...inUse, /Class Stock/]);
  // `muon dev` would stop the running process for a new one that cannot start.
  const underDev = { ...variables, MUON_UNDER_DEV: "true" };
  await assert.rejects(
    outcomeOf([Plain, Stock], { variables: underDev, options }),
    /^TypeError: Class Stock/,
  );
  // A port that is free is no problem.
  await stack.disposeAsync();
  await assert.rejects(outcomeOf([Plain, Stock], { variables, options }), /^TypeError: Class Stock/);
});

test("a start with a problem runs no hook and no action, and waits for no service", async () => {
  const fail = () => assert.fail("it has run");
  for (const options of [{ beforeStart: fail, waitFor: ["absent"] }, { action: fail }]) {
    await assert.rejects(outcomeOf([Plain, Stock], { options }), /^TypeError: Class Stock/);
  }
});

test("a check reads stored settings from a file, and leaves the file's events alone", async () => {
  const machine = await newMachine();
  const options = { uses: [prices, books] };
  assert.match((await checked([Plain], { machine, options })).join(), /set PRICES_DISCOUNT/);
  assert.deepEqual(machine.stateFiles(), []);
  {
    await using mesh = await connect(machine.with());
    mesh.use(stores).of("").leaveEvents();
    await mesh.use(configStore).create("prices", { discount: 0.1 }, { author: "ada" });
  }
  assert.deepEqual(await checked([Plain], { machine, options }), []);
  assert.equal(machine.stateFiles().length, 1, "no event was published");
  const wrong = await checked([Plain], { machine, options, variables: { PRICES_DISCOUNT: "much" } });
  assert.match(wrong.join(), /discount: .*PRICES_DISCOUNT/);
});

test("a check reaches no server, opens no resource of the program, and knows what a broker can do", async () => {
  await using stack = new AsyncDisposableStack();
  let connections = 0;
  const server = createServer((socket) => void (connections++, socket.destroy()));
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  stack.defer(() => new Promise((resolve) => server.close(resolve)));
  const address = `127.0.0.1:${server.address().port}`;
  const database = { name: "db", open: () => assert.fail("it was opened") };
  @Service("billing", { uses: [database, outbox(database), kv("sums", z.number()), prices] })
  class Billing {
    @Subscribe("sold", { queue: "billing" })
    sold() {}
    @Subscribe("returned", { queue: "billing" })
    returned() {}
  }
  const problemsWith = (broker) =>
    checked([Billing], {
      variables: { MUON_KV: `redis://${address}`, MUON_CONFIG_FILE: `http://${address}/a.json` },
    }, {
      variables: { MUON_REGISTRY: `etcd://${address}`, MUON_BROKER: broker },
    });
  assert.deepEqual(await problemsWith(`redis://${address}`), []);
  assert.equal(
    (await problemsWith(`nats://${address}`)).filter((text) => /does not keep events/.test(text)).length,
    2,
  );
  assert.match(
    (await problemsWith(null)).join("\n"),
    /subscription .* needs a broker.*\n.*outbox of db needs a broker/,
  );
  assert.equal(connections, 0);
});
