/**
 * The dashboard in Chromium, used as a person uses it.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Page } from "puppeteer-core";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { launchChromium } from "./chromium.ts";

/** An open dashboard. Disposing it closes the browser, and fails if a script of the page has thrown. */
export interface Dashboard extends AsyncDisposable {
  readonly page: Page;
  /** Moves the pointer out of all lists, and goes to a path such as `/logs`. */
  open(path: string): Promise<void>;
  /** Returns the texts of the elements that a selector finds. */
  texts(selector: string): Promise<string[]>;
  /** Waits until the text of an element matches. */
  shows(wanted: RegExp, selector?: string): Promise<void>;
  /** Clicks the first button or link that has this text, `count` times in a row. */
  click(text: string, count?: number): Promise<void>;
  /** Presses Enter twice, 150 ms apart by the events' own times, and waits for `between` after the first press. */
  enterTwice(between: () => Promise<unknown>): Promise<void>;
}

/** Opens a link of `muon web`. */
export async function openDashboard(link: string): Promise<Dashboard> {
  const browser = await launchChromium();
  const page = await browser.newPage();
  const errors: string[] = [];
  page.on("pageerror", (error) => void errors.push(String(error)));
  page.setDefaultTimeout(realLimit(30_000));
  await page.setViewport({ width: 1280, height: 900 });
  await page.goto(link);
  const texts = (selector: string) =>
    page.$$eval(
      selector,
      (found) => found.map((each) => (each as unknown as { innerText: string }).innerText),
    );
  return {
    page,
    texts,
    async open(path) {
      await page.mouse.move(0, 0);
      await page.evaluate(`location.hash = ${JSON.stringify(path)}`);
    },
    async shows(wanted, selector = "main") {
      const text = () => texts(selector).then((all) => all.join("\n"), () => "");
      await until(async () => wanted.test(await text())).catch(async () =>
        assert.match(await text(), wanted)
      );
    },
    click: (text, count = 1) =>
      page.locator(`xpath/(//button | //a)[normalize-space(.)="${text}"]`).click({ count, delay: 60 }),
    async enterTwice(between) {
      const session = await page.createCDPSession();
      const now = Date.now() / 1_000;
      const press = async (timestamp: number) => {
        const enter = { key: "Enter", windowsVirtualKeyCode: 13, timestamp };
        await session.send("Input.dispatchKeyEvent", { ...enter, type: "keyDown", text: "\r" });
        await session.send("Input.dispatchKeyEvent", { ...enter, type: "keyUp" });
      };
      await press(now);
      await between();
      await press(now + 0.15);
    },
    async [Symbol.asyncDispose]() {
      await browser.close();
      assert.deepEqual(errors, []);
    },
  };
}

/** Holds back the page's requests to a path, as a slow server would, until the result is disposed. */
export async function holdRequests(page: Page, path: string): Promise<AsyncDisposable> {
  const session = await page.createCDPSession();
  await session.send("Fetch.enable", { patterns: [{ urlPattern: `*/${path}*` }] });
  return {
    async [Symbol.asyncDispose]() {
      await session.send("Fetch.disable");
      await session.detach();
    },
  };
}
