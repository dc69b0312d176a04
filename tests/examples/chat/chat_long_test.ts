/** `examples/chat` in Chromium, with a keyboard, a mouse and two instances. The tests share the instances. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { freePorts } from "../../../tools/servers/server.ts";
import { launchChromium } from "../../support/chromium.ts";
import { blockWith, Project } from "../../support/project.ts";
import { typeErrors } from "../../support/type_errors.ts";
import { startBalancer } from "./balancer.ts";

const LONG = { timeout: 300_000 };
const ALERTS = "[role=alert]:not(:empty)";
const ANSWER = "I am only a mock, so I always say the same. While I write, reload the page, press Stop, " +
  "or restart the server. You can also ask me for a ticket.";

describe("examples/chat", { skip: without("chromium") }, () => {
  const stack = new AsyncDisposableStack();
  const nodes = [];
  let project, browser, ports;

  async function start(at, wordMs = 200) {
    nodes[at] = stack.use(project.start(
      `node --import tsx src/main.ts --public_address 127.0.0.1:${ports[at]} --stop_timeout 1s`,
      { env: { CHAT_WORD_MS: `${wordMs}` } },
    ));
    await nodes[at].ready(/muon: login/);
  }

  before(async () => {
    project = stack.use(await Project.of("chat"));
    await project.write("package.json", await readFile(join(ROOT, "examples/chat/package.json"), "utf8"));
    // The guide's first page needs `useChat`.
    await project.sh("npm install --ignore-scripts @ai-sdk/react@4.0.219");
    await project.link([]);
    await project.sh("npm run build");
    for (const path of ["src/assistant.ts", "src/ask.tsx"]) {
      await project.write(path, await blockWith("docs/guides/model_answers.md", `// ${path}`));
    }
    ports = await freePorts(2);
    await Promise.all([start(0), start(1)]);
    browser = stack.adopt(await launchChromium(), (opened) => opened.close());
  }, LONG);
  after(() => stack.disposeAsync());

  /** Logs a user in, whose connections go to the instance `at` while that instance runs. */
  async function enter(name, room, at) {
    const balancer = stack.use(await startBalancer([ports[at], ports[1 - at]]));
    const context = await browser.createBrowserContext();
    const tab = await openTab(context, `${balancer.url}/?room=${room}`);
    await tab.logIn(name);
    return { ...tab, context, balancer, [Symbol.asyncDispose]: () => context.close() };
  }

  async function openTab(context, url) {
    const page = await context.newPage();
    await page.goto(url);
    const textsOf = (selector) =>
      page.$$eval(selector, (all) => all.map((one) => one.value || one.textContent));
    /** Types key by key, where the line break is Enter. */
    async function type(keys, field = "text") {
      await page.bringToFront();
      await (await page.waitForSelector(`[name=${field}]`)).type(keys);
    }
    /** Waits until the texts of the elements, joined by `|`, are the text or match the pattern. */
    async function sees(selector, expected, timeout = 30_000) {
      const end = Date.now() + timeout;
      for (;; await sleep(50)) {
        const seen = (await textsOf(selector)).join("|");
        if (typeof expected === "string" ? seen === expected : expected.test(seen)) return seen;
        if (Date.now() > end) {
          assert.fail(`${selector} is "${seen}" in ${await textsOf("main")}\n${nodes.map((n) => n.stderr)}`);
        }
      }
    }
    return {
      page,
      textsOf,
      type,
      sees,
      say: (text) => type(`${text}\n`),
      async logIn(name) {
        await type(`${name}\n\n`, "name");
        await sees("#people", new RegExp(name));
      },
      /** Double-clicks the first button with a label. */
      async press(label) {
        await page.bringToFront();
        const find = (label) =>
          [...document.querySelectorAll("button:enabled")].find((one) => one.textContent === label);
        await (await page.waitForFunction(find, {}, label)).click({ count: 2 });
      },
      /** Holds the page's calls at a stage. `onCall` gets the functions that pass a call on, and that fail it. */
      async intercept(urlPattern, requestStage, onCall) {
        const session = await page.createCDPSession();
        session.on("Fetch.requestPaused", ({ requestId }) =>
          onCall({
            pass: () => session.send("Fetch.continueRequest", { requestId }),
            fail: () => session.send("Fetch.failRequest", { requestId, errorReason: "ConnectionReset" }),
          }));
        await session.send("Fetch.enable", { patterns: [{ urlPattern, requestStage }] });
      },
    };
  }

  test("the types hold", LONG, async () => {
    assert.equal(await typeErrors(join(project.folder, "tsconfig.json")), "");
  });

  test(
    "the guide's first page reads an answer with the defaults of useChat, and stops it",
    LONG,
    async () => {
      await project.write(
        "plain.tsx",
        `import { createRoot } from "react-dom/client";
      import { Ask } from "./src/ask.tsx";
      createRoot(document.querySelector("main")!).render(<Ask />);`,
      );
      await project.write(
        "plain_main.ts",
        `import { run } from "@muon/muon";
      import { defineWeb, staticFiles } from "@muon/muon/web";
      import { Assistant } from "./src/assistant.ts";
      await run(Assistant, { web: defineWeb({ handlers: [staticFiles("plain")] }) });`,
      );
      await project.sh("esbuild plain.tsx --bundle --outfile=plain/page.js && cp public/index.html plain");
      const [port] = await freePorts(1);
      await using service = project.start(`bun plain_main.ts --public_address 127.0.0.1:${port}`);
      await service.ready(/muon: assistant/);
      await using page = await browser.newPage();
      await page.goto(`http://127.0.0.1:${port}`);
      await (await page.waitForSelector("input")).type("Hello\n");
      await page.waitForSelector("p::-p-text(I am only)");
      let isAborted = false;
      page.on("requestfailed", (request) => isAborted ||= request.method() === "POST");
      await page.click("button");
      await until(() => isAborted);
      // Let the page show the words that arrived before the stop. A page that draws nothing may get no idle period.
      await page.evaluate(() =>
        new Promise((resolve) => requestIdleCallback(() => resolve(), { timeout: 2_000 }))
      );
      const shown = () => page.$eval("form", (form) => form.textContent);
      const stopped = await shown();
      await sleep(1000);
      assert.equal(await shown(), stopped);
      assert.doesNotMatch(stopped, /ticket/);
    },
  );

  test("without a login, nothing can be read or started", LONG, async () => {
    const url = `http://127.0.0.1:${ports[0]}`;
    const statusOf = async (path, body) => {
      const init = body &&
        { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
      const response = await fetch(url + path, init);
      await response.body.cancel();
      return response.status;
    };
    assert.equal(await statusOf("/me"), 401);
    for (
      const path of ["/rooms/a/messages", "/rooms/a/questions", "/answers/a/stop", "/answers/a/decisions"]
    ) {
      assert.equal(await statusOf(path, { text: "Hi" }), 401, path);
    }
    assert.ok([404, 405].includes(await statusOf("/answers/answerStart", { id: "a", input: { room: "a" } })));
  });

  test("an answer reaches both instances, survives a reload, and can be stopped", LONG, async () => {
    await using ada = await enter("ada", "tea", 0);
    await using bob = await enter("bob", "tea", 1);
    await using eve = await enter("eve", "tea-2", 1);
    await ada.say("<b>Hello</b>");
    await bob.sees(".user .text", "<b>Hello</b>");
    await bob.say("@Assistant Who are you?");
    await ada.sees(".writing .text", /^I am/);
    await bob.page.reload();
    await bob.sees(".writing .text", /^I am only a mock, so/);
    for (const user of [ada, bob]) await user.sees(".assistant.complete .text", ANSWER);

    await ada.say("@assistant Again");
    await bob.sees(".writing .text", /^I am/);
    await bob.press("Stop");
    const partial = await ada.sees(".incomplete .text", /^I am/);
    assert.ok(ANSWER.startsWith(partial) && partial !== ANSWER, partial);
    await sleep(2000);
    await bob.page.reload();
    await bob.sees(".assistant .text", `${ANSWER}|${partial}`);
    assert.deepEqual(await eve.textsOf("article, #people"), ["eve"]);
    assert.doesNotMatch(nodes.map(({ stderr }) => stderr).join(), /Z error /);
  });

  test("a tool waits for its approval, also over a deployment", LONG, async () => {
    await using ada = await enter("ada", "tools", 0);
    await using bob = await enter("bob", "tools", 1);
    await ada.say("@assistant Create a ticket");
    await bob.sees(".complete button", "Approve|Deny");
    await ada.say("@assistant And another ticket");
    await bob.sees(".complete button", "Approve|Deny|Approve|Deny");
    await bob.press("Deny");
    await ada.sees(".assistant.complete .text", "I have created no ticket.");
    for (const at of [0, 1]) {
      assert.equal(await nodes[at].stop("SIGTERM"), 0);
      await start(at);
    }
    await bob.page.reload();
    for (const user of [ada, bob]) await user.sees("#people", "ada, bob");
    await bob.press("Approve");
    await bob.sees(".writing:has(code) .text", /^I have/);
    await ada.sees(".assistant.complete .text", "I have created no ticket.|I have created the ticket.");
    await ada.sees(".decision", "Denied by bob|Approved by bob");
  });

  test("an answer and presence survive a broken connection and a deployment", LONG, async () => {
    await using ada = await enter("ada", "deploy", 0);
    await using bob = await enter("bob", "deploy", 1);
    await ada.say("@assistant Hello");
    await ada.sees(".writing .text", /^I am/);
    ada.balancer.cut();
    await ada.sees(".writing .text", /^I am only a mock, so I always say the same. While I write/);
    // Both instances stop, so the step is interrupted wherever it runs.
    await Promise.all(nodes.map((node) => node.stop("SIGTERM")));
    await Promise.all([start(0), start(1)]);
    for (const user of [ada, bob]) await user.sees(".assistant.complete .text", ANSWER);
    for (const user of [ada, bob]) await user.sees("#people", "ada, bob");
    assert.deepEqual(await ada.textsOf(ALERTS), []);
  });

  test("a logout in one tab leads both tabs to the login, and they follow the next user", LONG, async () => {
    await using ada = await enter("ada", "logout", 0);
    await using bob = await enter("bob", "logout", 0);
    const second = await openTab(ada.context, ada.page.url());
    await second.type("Half a thought");
    await ada.press("Log out");
    for (const tab of [ada, second]) await tab.sees("button", "Log in");
    await bob.sees("#people", "bob");
    await bob.say("A secret");
    await bob.sees("article .text", "A secret");
    assert.deepEqual(await second.textsOf(`article, ${ALERTS}`), []);

    await ada.logIn("eve");
    await second.sees("#user, [name=text]", "eve|");
    await second.press("Log out");
    await ada.logIn("ada");
    await second.sees("#user, [name=text]", "ada|Half a thought");
  });

  test("a session that ends elsewhere gets no further message, and leads to the login", LONG, async () => {
    await using ada = await enter("ada", "ended", 0);
    await using bob = await enter("bob", "ended", 0);
    // Keep the page from learning that it is logged out, so that only the server can hold the message back.
    const held = [];
    let isHeld = true;
    await ada.intercept("*/me", "Request", ({ pass }) => isHeld ? held.push(pass) : pass());
    await ada.page.evaluate(() => fetch("/logout", { method: "POST" }).then(() => {}));
    await bob.say("Hi");
    await bob.sees("article .text", "Hi");
    await ada.sees("[role=status]", "Connecting…");
    assert.deepEqual(await ada.textsOf("article"), []);
    isHeld = false;
    await Promise.allSettled(held.map((pass) => pass()));
    await ada.sees("button", "Log in");
  });

  test("tabs on two ports show the last user, and never post as another", LONG, async () => {
    await using context = await browser.createBrowserContext();
    const urlAt = (at) => `http://localhost:${ports[at]}/?room=ports`;
    const first = await openTab(context, urlAt(0));
    const second = await openTab(context, urlAt(1));
    // Keep the second tab at its form, and later keep the first one from learning who has logged in.
    let blind = second;
    for (const tab of [first, second]) {
      await tab.page.bringToFront();
      await tab.sees("button", "Log in");
      await tab.intercept(
        "*/me",
        "Request",
        ({ pass, fail }) => (blind === tab ? fail() : pass()).catch(() => {}),
      );
    }
    await first.logIn("ada");
    const [cookie] = await context.cookies();
    await second.page.bringToFront();
    blind = first;
    await second.logIn("bob");
    const headers = { cookie: `${cookie.name}=${cookie.value}` };
    await until(async () => (await fetch(`http://localhost:${ports[0]}/me`, { headers })).status === 401);
    await first.say("From ada");
    await first.sees(`li .text, ${ALERTS}`, "From ada|You are not logged in");
    blind = undefined;
    await first.sees("#user, #people, article, li", "bob|bob");

    await first.press("Log out");
    await second.sees("button", "Log in");
    await first.logIn("eve");
    await second.page.bringToFront();
    await second.sees("#user", "eve");
  });

  test("a message stays while the sockets are silent, and the page connects again", LONG, async () => {
    await using ada = await enter("ada", "silent", 0);
    await ada.sees("[role=status]", "Here: ada");
    ada.balancer.silenceWebSockets();
    await ada.say("Hello");
    await ada.sees("article .text, li .text, li i", "Hello|Sent");
    await ada.sees("[role=status]", "Connecting…");
    await ada.sees("article .text, li", "Hello");

    // A quiet room is not taken for a dead one.
    await ada.sees("[role=status]", "Here: ada");
    const session = await ada.page.createCDPSession();
    let [opened, heartbeats] = [0, 0];
    session.on("Network.webSocketCreated", () => opened++);
    session.on(
      "Network.webSocketFrameReceived",
      ({ response }) => heartbeats += /heartbeat/.test(response.payloadData),
    );
    await session.send("Network.enable");
    await sleep(16_000);
    assert.ok(heartbeats >= 2, `${heartbeats}`);
    assert.equal(opened, 0);
  });

  test("a stopped answer says whether its tool has run", LONG, async () => {
    await using ada = await enter("ada", "outcome", 0);
    const post = (path, body) =>
      ada.page.evaluate(
        (path, body) =>
          fetch(path, { method: "POST", headers: { "content-type": "application/json" }, body })
            .then(({ ok }) => ok),
        path,
        JSON.stringify(body),
      );
    const decisions = [];
    ada.page.on("request", (one) => one.url().endsWith("/decisions") && decisions.push(one.url()));
    const pauses = [0, 10, 30, 100, 400];
    for (const [at, pause] of pauses.entries()) {
      await ada.say("@assistant Create a ticket");
      await Promise.all([
        ada.page.waitForResponse((one) => one.url().endsWith("/decisions")),
        ada.press("Approve"),
      ]);
      await sleep(pause);
      assert.ok(await post(decisions[at].replace(/decisions$/, "stop"), {}));
      await ada.sees(
        ".assistant:not(.writing) .outcome",
        new RegExp(`^(?:The tool has (?:not )?run\\|?){${at + 1}}$`),
      );
    }
    await project.write(
      "tickets.ts",
      `import { connect } from "@muon/muon";
      import { kv } from "@muon/muon/os";
      import * as z from "zod";
      await using mesh = await connect();
      const values = async (name) => Array.fromAsync(mesh.use(kv(name, z.any())).list());
      const created = (await values("chat.tickets")).filter(({ value }) => value.title).map(({ key }) => key);
      const parts = (await values("chat.messages")).filter(({ key }) => key.startsWith("outcome/"))
        .flatMap(({ value }) => value.content.parts).filter((part) => part.toolCallId);
      console.log(parts.map((part) => created.includes(part.toolCallId) ? "The tool has run" : "The tool has not run").join("|"));`,
    );
    await ada.sees(".outcome", (await project.sh("bun tickets.ts")).trim());
  });

  test("of a tool and the stop of its answer, the first one counts", LONG, async () => {
    await project.write(
      "race.ts",
      `import { connect } from "@muon/muon";
      import { toolsOf, withOutcome } from "./src/tools.ts";
      await using mesh = await connect();
      const run = (toolCallId) => toolsOf(mesh).createTicket.execute({ title: "A" }, { toolCallId });
      const approved = { type: "tool-createTicket", state: "approval-responded", approval: { approved: true } };
      const stop = async (toolCallId) => (await withOutcome(mesh, { ...approved, toolCallId })).output;
      console.log(await run("a"), await stop("a"), await stop("b"), await run("b"), await stop("b"));`,
    );
    assert.equal(await project.sh("bun race.ts"), "created created stopped stopped stopped\n");
  });

  test("the error of a logout goes away when the user goes on", LONG, async () => {
    await using ada = await enter("ada", "staying", 0);
    await ada.intercept("*/logout", "Request", ({ fail }) => fail());
    await ada.press("Log out");
    await ada.sees(ALERTS, "The server cannot be reached");
    await ada.say("Still here");
    await ada.sees(`article .text, ${ALERTS}`, "Still here");
  });

  test("an address does not ask the assistant", LONG, async () => {
    await using ada = await enter("ada", "address", 0);
    await ada.type(
      "x@assistant.example\n@assistant.example\nhttps://a.example/@assistant\nHi, @assistant.\n",
    );
    await ada.sees("article b", "ada|ada|ada|ada|Assistant");
  });

  test("with latency, each message is sent once, whole and in order", LONG, async () => {
    await using ada = await enter("ada", "latency", 0);
    await ada.page.emulateNetworkConditions({ download: -1, upload: -1, latency: 600 });
    await ada.type("One\n\nTwo\nTwo\n   \nThree");
    await ada.press("Send");
    await ada.type("Four");
    await ada.sees(".text, [name=text], li", "One|Two|Two|Three|Four");
  });

  test("a message that cannot be sent stays, and its error goes away", LONG, async () => {
    await using ada = await enter("ada", "offline", 0);
    await ada.page.setOfflineMode(true);
    await ada.say("Hello");
    await ada.sees(`li .text, ${ALERTS}, [name=text]`, "Hello|The server cannot be reached|");
    await ada.page.setOfflineMode(false);
    await ada.press("Send again");
    await ada.sees(`article .text, li, ${ALERTS}, [name=text]`, "Hello|");

    const long = "x".repeat(4000);
    await ada.page.focus("[name=text]");
    await ada.page.keyboard.sendCharacter(long); // as a paste does
    await ada.say("!");
    await ada.sees(`${ALERTS}, [name=text]`, `A message can have at most 4,000 characters|${long}!`);
    await ada.page.keyboard.press("Backspace");
    await ada.type("\n");
    await ada.sees(`article .text, li, ${ALERTS}, [name=text]`, `Hello|${long}|`);
  });

  test(
    "a question whose response is lost is stored and answered once, also after a reload",
    LONG,
    async () => {
      await using ada = await enter("ada", "lost", 0);
      const first = Promise.withResolvers();
      let calls = 0;
      await ada.intercept(
        "*/questions",
        "Response",
        (call) => calls++ === 0 ? first.resolve(call) : call.pass(),
      );
      await ada.type("@assistant Hello\nNext");
      await (await first.promise).fail();
      await ada.sees(`li .text, ${ALERTS}`, "@assistant Hello|The server cannot be reached");
      await ada.page.reload();
      await ada.sees(".assistant.complete .text", ANSWER);
      await ada.press("Send again");
      await ada.sees(`li, ${ALERTS}, [name=text]`, "Next");
      await ada.type("\n");
      await ada.sees("article .text", `@assistant Hello|${ANSWER}|Next`);
      assert.equal(calls, 2);
    },
  );

  test("a message whose response is lost does not join the next one", LONG, async () => {
    await using ada = await enter("ada", "joined", 0);
    let calls = 0;
    await ada.intercept("*/messages", "Response", (call) => calls++ === 0 ? call.fail() : call.pass());
    await ada.say("first");
    await ada.sees(ALERTS, "The server cannot be reached");
    await ada.say("second");
    await ada.sees("article .text", "first|second");
    await ada.press("Send again");
    await ada.sees(`article .text, li, ${ALERTS}`, "first|second");
  });

  test("all see who has decided, and a late decision gets a notice", LONG, async () => {
    await using ada = await enter("ada", "decisions", 0);
    await using bob = await enter("bob", "decisions", 1);
    const denials = [];
    await bob.intercept("*/decisions", "Request", (call) => denials.push(call));
    await ada.say("@assistant Create a ticket");
    await bob.press("Deny");
    await ada.press("Approve");
    await ada.sees(".assistant.complete .text", "I have created the ticket.");
    assert.equal(denials.length, 1);
    await Promise.all([
      bob.page.waitForResponse((one) => one.url().endsWith("/decisions")),
      denials[0].pass(),
    ]);
    await bob.sees(`.decision, ${ALERTS}`, "Approved by ada|Your decision came too late");
    await ada.sees(`.decision, ${ALERTS}`, "Approved by ada");
  });

  test("the page recovers if its calls fail during a reload", LONG, async () => {
    await using ada = await enter("ada", "recovery", 0);
    await ada.say("Hello");
    await ada.sees("article .text", "Hello");
    // Fail the first call of `me`, and then the first requests of both sockets for their routes.
    const failures = { "*/me": 1, "*/routes?service=rooms*": 2 };
    for (const url of Object.keys(failures)) {
      await ada.intercept(url, "Request", ({ pass, fail }) => failures[url]-- > 0 ? fail() : pass());
    }
    await ada.page.reload();
    await ada.sees(`#people, article .text, ${ALERTS}`, "ada|Hello");
    assert.ok(Object.values(failures).every((left) => left < 0));
  });

  test("a phone shows the newest message, and nothing is wider than its screen", LONG, async () => {
    await using ada = await enter("ada", "phone", 0);
    const url = `https://example.com/${"a".repeat(200)}`;
    await ada.type(`${Array.from({ length: 30 }, (_, at) => at).join("\n")}\n${url}\n`);
    await ada.sees("article:last-child .text", url);
    await ada.page.setViewport({ width: 360, height: 640, isMobile: true }); // This reloads the page.
    const isNewestShown = () =>
      ada.page.$eval("article:last-child", (newest) => {
        const { left, bottom } = newest.getBoundingClientRect();
        const isNarrow = [document.documentElement, newest].every((one) => one.scrollWidth <= 360);
        return isNarrow && newest.contains(document.elementFromPoint(left + 20, bottom - 5));
      });
    await ada.sees("article:last-child .text", url);
    assert.ok(await isNewestShown());
    await ada.page.$eval("article", (oldest) => oldest.scrollIntoView());
    assert.ok(!await isNewestShown());
    await ada.say("The newest");
    await ada.sees("article:last-child .text", "The newest");
    assert.ok(await isNewestShown());
  });

  test("a phone has a header of two lines, however long the names are", LONG, async () => {
    for (
      const [name, room] of [["Maximiliane von Hohenzollern2", "general"], ["W".repeat(40), "w".repeat(40)]]
    ) {
      await using user = await enter(name, room, 0);
      await user.page.setViewport({ width: 320, height: 568, isMobile: true });
      await user.say("Hello");
      await user.sees("article .text", "Hello");
      const boxOf = async (selector) => await (await user.page.$(selector)).boundingBox();
      const [header, button] = [await boxOf("main > header"), await boxOf("header button")];
      assert.ok(header.height < 80 && button.x + button.width <= 320, JSON.stringify([header, button]));
      assert.ok((await boxOf("section")).height > 300);
    }
  });

  test("names and rooms are checked in plain words", LONG, async () => {
    await using ada = await enter("ada", "café", 0);
    await ada.say("Salut");
    await ada.sees("h1, article .text", "#café|Salut");
    await ada.press("Log out");
    await ada.type("  \n", "name");
    await ada.sees(ALERTS, "Please enter a name");
    await ada.type("Assistant\n", "name");
    await ada.sees(ALERTS, "This name belongs to the assistant");
    await ada.page.goto(`${ada.balancer.url}/?room=a/b`);
    await ada.sees(ALERTS, /^A room's name has/);
  });

  test(
    "Stop works among seven answers, and keeps the text of an instance that has crashed",
    LONG,
    async () => {
      await Promise.all(nodes.map((node) => node.stop("SIGTERM")));
      await start(0, 8000); // The only instance has all steps, and writes for minutes.
      await using ada = await enter("ada", "stop", 0);
      await ada.type("@assistant Hi\n".repeat(7));
      await ada.sees(".writing .text", /^(?:I am[^|]*\|?){7}$/, 60_000);
      for (let count = 1; count <= 6; count++) {
        await ada.press("Stop");
        await ada.sees(".incomplete b", Array(count).fill("Assistant").join("|"));
      }
      await start(1);
      const text = await ada.sees(".writing .text", /^I am/);
      await nodes[0].stop("SIGKILL");
      await ada.press("Stop");
      await ada.sees(`.writing, ${ALERTS}`, "", 60_000);
      await ada.sees(".incomplete .text", new RegExp(`^(?:[^|]*\\|){6}${text}`));
      assert.ok(!(await ada.textsOf(".assistant .text")).includes(ANSWER));
      await start(0);
    },
  );

  test("a model that fails leaves an incomplete answer, and the room goes on", LONG, async () => {
    await using ada = await enter("ada", "failure", 0);
    await ada.say("@assistant Please fail");
    await ada.sees(".incomplete :is(i, .reason)", "did not finish|The model has failed");
    await ada.say("@assistant Hello");
    await ada.sees(".assistant.complete .text", ANSWER);
  });

  test("presence follows a closed tab and a crash, and the answer goes on", LONG, async () => {
    await using ada = await enter("ada", "crash", 0);
    await using bob = await enter("bob", "crash", 1);
    await using eve = await enter("eve", "crash", 1);
    const tab = await bob.context.newPage();
    await tab.goto(bob.page.url());
    await tab.waitForSelector("#people::-p-text(eve)");
    await bob.page.close();
    await ada.sees("#people", "ada, bob, eve");
    await sleep(2000);
    assert.deepEqual(await ada.textsOf("#people"), ["ada, bob, eve"], "bob has a second tab");
    await tab.close();
    await ada.sees("#people", "ada, eve", 8000); // An entry would expire no sooner than after 10 seconds.

    eve.balancer.freeze();
    await nodes[1].stop("SIGKILL");
    await ada.sees("#people", "ada");

    // Only one instance runs now, so that instance has the step.
    await ada.say("@assistant Hello");
    await ada.sees(".writing .text", /^I am/);
    await nodes[0].stop("SIGKILL");
    await Promise.all([start(0), start(1)]);
    await ada.sees(".assistant.complete .text", ANSWER, 60_000);
  });

  test("a client that vanishes leaves the room, and a quiet client stays", LONG, async () => {
    await using ada = await enter("ada", "quiet", 0);
    await using bob = await enter("bob", "quiet", 1);
    await ada.sees("#people", "ada, bob");
    bob.balancer.freeze();
    await ada.sees("#people", "ada", 120_000);
  });
});
