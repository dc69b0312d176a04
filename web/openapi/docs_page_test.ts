/** The page `/docs` of `muon api` in a real browser. */
// test: once
// test: programs
// test: very heavy
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { statSync } from "node:fs";
import { createServer } from "node:http";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { until } from "../../testing/conformance/real_time.ts";
import { inMemory } from "../../testing/in_memory.ts";
import { launchChromium } from "../../tests/support/chromium.ts";
import { z } from "zod";
import { connect, createService, Method, MuonError, Service, SILENT, system } from "../../mod.ts";
import { allowPublic, describeGuard, once as runOnce, Workflow } from "../../os/mod.ts";
import { openDashboard } from "../../tests/support/dashboard.ts";
import { without } from "../../tools/programs.ts";
import { serveGuarded } from "../../toolkit/serving/guarded_server.ts";
import { docsPage } from "./docs_page.ts";
import { openApiDocument } from "./openapi.ts";
import { testGateway } from "../../tests/support/gateway.ts";
import { defaultSite } from "../../toolkit/cli/api/site.ts";

const skip = without("chromium");

const User = z.object({ id: z.string(), age: z.int().min(0) });

@Service("shop.users")
class Users {
  @Method({
    input: z.object({ id: z.string() }),
    output: User,
    http: "GET /users/:id",
    description: "One user",
  })
  get({ id }: { id: string }) {
    return { id, age: 7 };
  }

  @Method({ input: User, output: User, http: "PUT /users/:id" })
  put(user: z.infer<typeof User>) {
    return user;
  }

  @Method({ input: z.object({ photo: z.base64() }), output: z.int(), http: "POST /photos" })
  upload({ photo }: { photo: string }) {
    return atob(photo).length;
  }

  @Method({
    output: z.object({ data: z.string(), type: z.string(), name: z.string() }),
    http: "GET /logo",
    download: true,
  })
  logo() {
    return {
      data: '<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"/>',
      type: "image/svg+xml",
      name: "logo.svg",
    };
  }
}

test("people read the API on its page, and call it by forms", { skip }, async () => {
  const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService(memory).handle(Users);
  await service.start();
  await using mesh = await connect(memory);
  await using gateway = await testGateway({ mesh, handlers: [openApiDocument, docsPage] });
  await using server = await serveGuarded({ system: await system(), options: {} }, {
    name: "api",
    address: "127.0.0.1:0",
    fetch: (request, peer) => gateway.fetch(request, { peer }),
    answer: (request, peer) => gateway.answer(request, peer),
  });
  const browser = await launchChromium();
  try {
    const page = await browser.newPage();
    page.setDefaultTimeout(20_000);
    const wrong: string[] = [];
    page.on("console", (message) => wrong.push(message.text()));
    page.on("pageerror", (error) => wrong.push(String(error)));
    await page.goto(`${server.url}/docs`);
    const [get, put] = await Promise.all(
      ["GET", "PUT"].map((verb) => page.waitForSelector(`xpath///details[.//b[text()="${verb}"]]`)),
    );
    const responseOf = async (form: typeof get) => {
      const pre = await form!.waitForSelector("pre");
      return JSON.parse(await pre!.evaluate((one) => one.textContent ?? ""));
    };
    await (await get!.$("summary"))!.click();
    await (await get!.$("input"))!.type("u1");
    await (await get!.$("button"))!.click();
    assert.deepEqual(await responseOf(get!), { id: "u1", age: 7 });
    await (await put!.$("summary"))!.click();
    await (await put!.$('input[type="text"]'))!.type("u2");
    await page.keyboard.press("Tab");
    await page.keyboard.type("1");
    await (await put!.$("button"))!.click();
    assert.deepEqual(await responseOf(put!), { id: "u2", age: 1 });
    assert.deepEqual(wrong, []);
  } finally {
    await browser.close();
  }
});

test("the page works under a prefix, with files, and an allowed page shows an image", { skip }, async () => {
  const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService(memory).handle(Users);
  await service.start();
  await using mesh = await connect(memory);
  const front = createServer(async (request, response) => {
    const { method, url } = request;
    if (url === "/shop") {
      return response.setHeader("content-type", "text/html").end(`<img src="${server.url}/logo">`);
    }
    if (!url.startsWith("/api/")) return response.writeHead(404).end();
    const body = method === "GET" ? null : Buffer.concat(await Array.fromAsync(request));
    const headers = { accept: request.headers.accept };
    const answer = await fetch(server.url + url.slice(4), { method, headers, body, redirect: "manual" });
    answer.headers.forEach((value, name) => name === "transfer-encoding" || response.setHeader(name, value));
    response.writeHead(answer.status).end(await answer.bytes());
  }).listen(0, "127.0.0.1");
  await once(front, "listening");
  const { port } = front.address();
  await using gateway = await testGateway({ mesh, web: defaultSite(), cors: [`http://localhost:${port}`] });
  await using server = await serveGuarded({ system: await system(), options: {} }, {
    name: "api",
    address: "127.0.0.1:0",
    types: ["*"],
    origins: [`http://localhost:${port}`],
    fetch: (request, peer) => gateway.fetch(request, { peer }),
  });
  const browser = await launchChromium();
  try {
    const page = await browser.newPage();
    page.setDefaultTimeout(20_000);
    for (const [host, width] of [["localhost", 7], ["127.0.0.1", 0]]) {
      await page.goto(`http://${host}:${port}/shop`);
      assert.equal(await page.$eval("img", (image) => image.naturalWidth), width, host);
    }
    await page.goto(`http://127.0.0.1:${port}/api/`);
    const opened = async (path: string) => {
      const form = await page.waitForSelector(`xpath///details[.//code[text()="${path}"]]`);
      await (await form.$("summary")).click();
      return form;
    };
    const logo = await opened("/logo");
    await (await logo.$("button")).click();
    assert.equal(await (await logo.waitForSelector("a")).evaluate((link) => link.download), "logo.svg");
    const photos = await opened("/photos");
    await (await photos.$("input[type=file]")).uploadFile(fileURLToPath(import.meta.url));
    const size = String(statSync(fileURLToPath(import.meta.url)).size);
    await until(async () => {
      await (await photos.$("button")).click();
      return await (await photos.waitForSelector("pre")).evaluate((one) => one.textContent) === size;
    });
  } finally {
    await browser.close();
    front.close();
  }
});

test("the page asks for a key if the document needs one", { skip }, async () => {
  await using mesh = createService({ registry: "memory", broker: "memory", log: SILENT }).handle(Users);
  await mesh.start();
  const authorize = ({ header }) => {
    if (header("authorization") !== "Bearer key") throw new MuonError("unauthenticated", "send a key");
    return { name: "partner" };
  };
  await using gateway = await testGateway({ mesh, authorize, handlers: [openApiDocument, docsPage] });
  await using server = await serveGuarded({ system: await system(), options: {} }, {
    name: "api",
    address: "127.0.0.1:0",
    fetch: (request, peer) => gateway.fetch(request, { peer }),
  });
  const browser = await launchChromium();
  try {
    const page = await browser.newPage();
    await page.goto(`${server.url}/docs`);
    assert.equal(
      await (await page.waitForSelector("[role=alert]")).evaluate((one) => one.textContent),
      "send a key",
    );
    await page.type("input", "key\n");
    await page.waitForSelector("details");
    assert.equal(await page.$eval("input[type=password]", (input) => input.value), "key");
  } finally {
    await browser.close();
  }
});

test("the page is a reference, and sends headers, tokens and large integers as typed", { skip }, async () => {
  const entries = [];
  const loggedIn = describeGuard((next) => (call) => {
    if (call.metadata.get("authorization") === "Bearer t0ken") return next(call);
    throw new MuonError("unauthenticated", "log in");
  }, { accepts: ["token"] });

  @Service("books")
  class Books {
    @Method({
      input: z.object({ book: z.string(), cents: z.bigint() }),
      output: z.object({ cents: z.bigint().describe("The amount"), tags: z.array(z.string()).optional() }),
      errors: { Closed: { status: "failed_precondition", data: z.object({ since: z.date() }) } },
      interceptors: [loggedIn, runOnce({ by: () => "all" })],
      http: "POST /books/:book/entries",
    })
    enter({ cents }) {
      entries.push(cents);
      return { cents };
    }

    @Workflow({ perAccount: false, interceptors: [allowPublic], http: { start: "PUT /closings/:id" } })
    async close() {}
  }
  await using mesh = createService({ ...inMemory(), log: SILENT }).handle(Books);
  await mesh.start();
  await using gateway = await testGateway({ mesh, handlers: [openApiDocument, docsPage] });
  const requests = [];
  await using server = await serveGuarded({ system: await system(), options: {} }, {
    name: "api",
    address: "127.0.0.1:0",
    types: ["*"],
    fetch(request, peer) {
      if (request.method !== "GET") {
        requests.push(`${request.method} ${request.url.slice(server.url.length)}`);
      }
      return gateway.fetch(request, { peer });
    },
  });
  await using docs = await openDashboard(`${server.url}/docs/`);
  const { page, shows } = docs;
  const retype = async (selector, text) => {
    await page.locator(selector).click({ count: 3 });
    await page.keyboard.type(text);
  };
  const send = () => page.locator("[open] button").click({ count: 2, delay: 60 });
  const toggle = (path) => page.locator(`xpath///summary/code[text()="${path}"]`).click();

  await toggle("/books/{book}/entries");
  await shows(/needs a login/, "[open] summary");
  await shows(/200\s+The output[^]*cents: integer \/\/ The amount\s+tags\?: Array<string>/, "[open] dl");
  await shows(/Closed[^]*since: string \(date-time\)/, "[open] dl");
  await shows(/401\s+The credentials are missing/, "[open] dl");
  await retype('[id="field-books.enter-body-cents"]', "9007199254740993");
  await retype('[id="field-books.enter-1"]', "key-1");
  await send();
  await retype('[id="field-books.enter-0"]', "..");
  await send();
  await shows(/book cannot be \.\./, "[role=status]");
  assert.deepEqual(requests, []);
  await retype('[id="field-books.enter-0"]', "b1");
  await send();
  await shows(/: 401/, "[role=status]");
  for (const [at, token] of ['"t0ken"', "Bearer t0ken"].entries()) {
    await retype("[type=password]", token);
    await send();
    await until(() => requests.length === at + 2);
    await shows(/: 200/, "[role=status]");
    await shows(/"cents": 9007199254740993/, "pre");
  }
  assert.deepEqual(entries, [9007199254740993n]);

  await toggle("/books/{book}/entries");
  await toggle("/closings/{id}");
  await shows(/Login: none/, "[open]");
  await retype("[open] input", "c1");
  await send();
  await shows(/: 20\d/, "[open] [role=status]");
  assert.deepEqual(requests, [...Array(3).fill("POST /books/b1/entries"), "PUT /closings/c1"]);
});

test("the page links to a route, sends once for a double Enter, and shows a stream", { skip }, async () => {
  const ids = [];

  @Service("meters")
  class Meters {
    @Method({ input: z.object({ id: z.bigint() }), http: "GET /meters/:id" })
    read({ id }) {
      return `read ${ids.push(id)}`;
    }

    @Method({ http: "GET /ticks" })
    async *ticks(_, { signal }) {
      yield "first tick";
      await once(signal, "abort");
    }
  }
  await using mesh = createService({ ...inMemory(), log: SILENT }).handle(Meters);
  await mesh.start();
  await using gateway = await testGateway({ mesh, handlers: [openApiDocument, docsPage] });
  await using server = await serveGuarded({ system: await system(), options: {} }, {
    name: "api",
    address: "127.0.0.1:0",
    fetch: (request, peer) => gateway.fetch(request, { peer }),
  });
  await using docs = await openDashboard(`${server.url}/docs#meters.read`);
  const { page, shows, texts, enterTwice } = docs;
  await (await page.waitForSelector("[open] input")).type("0");
  assert.doesNotMatch((await texts("[open] .field")).join(), /at least/);
  await enterTwice(() => shows(/: 200$/, "[role=status]"));
  await page.type("[type=password]", "ключ");
  await page.locator("[open] button").click();
  await shows(/header authorization can have only Latin/, "[role=status]");
  assert.deepEqual(ids, [0n]);

  await page.locator('xpath///summary/code[text()="/ticks"]').click();
  await until(() => page.url().endsWith("#meters.ticks"));
  await page.reload();
  await page.locator("[open] button").click();
  await shows(/200, receiving[^]*first tick/, "[open]");
  await page.locator("[open] button + button").click();
  await shows(/200, stopped[^]*first tick/, "[open]");
});
