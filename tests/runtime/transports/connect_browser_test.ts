/** connect-web in Chromium calls services of other origins, over Connect and gRPC-Web. */
// test: slow, on bun
import { build, stop } from "esbuild";
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { createService, type ServiceOptions, SILENT } from "../../../mod.ts";
import { ownSystem } from "../../support/own_adapter.ts";
import { without } from "../../../tools/programs.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { GOOD_VISIT } from "../../fixtures/shop_page.ts";
import { SERVER_CERT, SERVER_KEY } from "../../fixtures/tls.ts";
import { WebShop } from "../../fixtures/web_shop.ts";
import { launchChromium } from "../../support/chromium.ts";

const skip = without("chromium");

test(
  "a page reads outputs, headers, trailers and error details only if cors allows it",
  { skip },
  async () => {
    const { outputFiles } = await build({
      entryPoints: [join(ROOT, "tests", "fixtures", "shop_page.ts")],
      bundle: true,
      globalName: "shop",
      write: false,
    });
    const guide = await readFile(join(ROOT, "docs", "guides", "http.md"), "utf8");
    const contents = /\/\/ page\.js\n(.*?)```/s.exec(guide)![1]!;
    const snippet = await build({
      stdin: { contents, resolveDir: join(ROOT, "tests", "fixtures") },
      bundle: true,
      format: "esm",
      write: false,
    });
    await stop();
    await using site = await ownSystem().platform.serve({});
    site.mount({
      name: "site",
      matches: () => true,
      fetch: () => new Response("<title>Shop</title>", { headers: { "content-type": "text/html" } }),
    });
    const origin = `http://${site.addresses[0]}`;

    await using stack = new AsyncDisposableStack();
    const page = await stack.adopt(await launchChromium(), (browser) => browser.close()).newPage();
    await (await page.createCDPSession()).send("Security.setIgnoreCertificateErrors", { ignore: true });
    await page.goto(origin);
    await page.addScriptTag({ content: outputFiles[0]!.text });

    async function visit(options: ServiceOptions, credentials: RequestCredentials): Promise<unknown> {
      await using service = createService({ registry: "memory", broker: "memory", log: SILENT, ...options })
        .handle(WebShop);
      await service.start();
      const scheme = options.tls === undefined ? "http" : "https";
      return await page.evaluate(`shop.visitShop("${scheme}://${service.address}", "${credentials}")`);
    }

    assert.deepEqual(await visit({ cors: [origin], grpc: false }, "include"), GOOD_VISIT);
    assert.deepEqual(await visit({ cors: ["*"] }, "omit"), GOOD_VISIT);
    // With TLS, Chromium uses HTTP/2.
    assert.deepEqual(
      await visit({ cors: [origin], tls: { cert: SERVER_CERT, key: SERVER_KEY } }, "include"),
      GOOD_VISIT,
    );
    assert.deepEqual(await visit({}, "omit"), GOOD_VISIT.map(() => ["Unknown Failed to fetch"]));

    await using service = createService({ registry: "memory", broker: "memory", log: SILENT, cors: [origin] })
      .handle(WebShop);
    await service.start();
    const code = snippet.outputFiles[0]!.text.replace("127.0.0.1:50051", service.address!);
    await page.evaluate(`(async () => { ${code} })()`);
    assert.equal(await page.title(), "Item 1", "the guide's page works");
  },
);
