/** `examples/chat` in Chromium, with React's `useChat` and two instances. The tests share the instances. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { launchChromium } from "../support/chromium.ts";
import { blockWith, Project } from "../support/project.ts";
import { typeErrors } from "../support/type_errors.ts";
import { startBalancer } from "./balancer.ts";

const LONG = { timeout: 300_000 };
const ANSWER = "I am only a mock, so I always say the same. While I write, reload the page, press Stop, " +
  "or restart the server. You can also ask me for a ticket.";

describe("examples/chat", { skip: without("chromium") }, () => {
  const stack = new AsyncDisposableStack();
  const nodes = [];
  let project, browser, ports;

  async function start(at) {
    nodes[at] = stack.use(project.start(
      `node --import tsx src/main.ts --public_address 127.0.0.1:${ports[at]} --stop_timeout 1s`,
      { env: { CHAT_WORD_MS: "200" } },
    ));
    await nodes[at].ready(/muon: login/);
  }

  before(async () => {
    project = stack.use(await Project.of("chat"));
    await project.write("package.json", await readFile(join(ROOT, "examples/chat/package.json"), "utf8"));
    await project.sh("npm install --ignore-scripts");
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
    const page = await context.newPage();
    await page.goto(`${balancer.url}/?room=${room}`);
    await page.locator("[name=name]").fill(name);
    await page.keyboard.press("Enter");
    await page.waitForSelector("[name=text]");
    const textsOf = (selector) => page.$$eval(selector, (all) => all.map((one) => one.textContent));
    return {
      page,
      context,
      balancer,
      textsOf,
      async say(text) {
        await page.locator("[name=text]").fill(text);
        await page.keyboard.press("Enter");
      },
      async press(label) {
        const find = (label) =>
          [...document.querySelectorAll("button")].find((one) => one.textContent === label);
        await (await page.waitForFunction(find, {}, label)).click();
      },
      /** Waits until the texts of the elements, joined by `|`, are the text or match the pattern. */
      async sees(selector, expected, timeout = 30_000) {
        const end = Date.now() + timeout;
        for (;; await sleep(50)) {
          const seen = (await textsOf(selector)).join("|");
          if (typeof expected === "string" ? seen === expected : expected.test(seen)) return seen;
          if (Date.now() > end) {
            assert.fail(
              `${name}: ${selector} is "${seen}" in ${await textsOf("main")}\n${nodes.map((n) => n.stderr)}`,
            );
          }
        }
      },
      [Symbol.asyncDispose]: () => context.close(),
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
      await page.locator("input").fill("Hello");
      await page.keyboard.press("Enter");
      await page.waitForSelector("p::-p-text(I am only)");
      await page.click("button");
      const shown = () => page.$eval("form", (form) => form.textContent);
      await sleep(500);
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
    assert.equal(await statusOf("/api/chat/a/stream"), 401);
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
    await bob.say("@assistant Who are you?");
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
    assert.deepEqual(await ada.textsOf("[role=alert]"), [""]);
  });

  test("a model that fails leaves an incomplete answer, and the room goes on", LONG, async () => {
    await using ada = await enter("ada", "failure", 0);
    await ada.say("@assistant Please fail");
    await ada.sees(".incomplete i", "did not finish");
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
