import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, Service, SILENT } from "../../mod.ts";
import { reportProgress, Workflow, workflows } from "../../os/mod.ts";
import { runMuon } from "../../tests/support/command.ts";
import { startWeb } from "../../tests/support/shop.ts";

@Service("signups")
class Signups {
  @Workflow({ input: z.object({ email: z.string(), password: z.string() }) })
  async welcome(_, flow) {
    await flow.step("resetToken", () => "s3cret");
    await flow.step("link", () => "https://shop.example/confirm?code=s3cret");
    const progress = {
      done: 77,
      uploadToken: "s3cret",
      link: "https://files.example/a?X-Amz-Signature=s3cret",
    };
    await flow.step("upload", (ctx) => reportProgress(ctx, progress));
    flow.show({ phase: "invited", inviteToken: "s3cret" });
  }
}

test("the dashboard, the command and the bot show a run without its secrets, and the dashboard exports none", async () => {
  const options = { registry: "memory", broker: "memory", settings: { kv: "memory:" } };
  await using service = createService({ ...options, log: SILENT }).handle(Signups);
  await service.start();
  const run = workflows(service, "signups").welcome("ada");
  await run.start({ email: "ada@shop.example", password: "s3cret" });
  await run.result();
  await using web = await startWeb(options);
  const ask = (action, fields = { id: "ada" }) =>
    fetch(`${web.url}/-/runs`, {
      method: "POST",
      headers: { "content-type": "application/json", ...web.headers },
      body: JSON.stringify({ service: "signups", workflow: "welcome", action, ...fields }),
    });
  const values = await (await ask("values")).text();
  assert.match(values, /ada@shop\.example.*resetToken.*confirm\?code=\[redacted\]/);
  assert.doesNotMatch(values, /s3cret/);
  const { kind, text } = JSON.parse(values).at(-1);
  assert.deepEqual([kind, JSON.parse(text)], ["view", { phase: "invited", inviteToken: "[redacted]" }]);
  const printedValues = await runMuon("workflows signups welcome ada --values", { code: options });
  assert.match(printedValues, /^view\n.*"phase": ?"invited"/m);
  assert.match(await (await ask("export")).text(), /"status":"permission_denied"/);
  const progressTexts = [
    await (await ask("show")).text(),
    await (await ask("list", {})).text(),
    await runMuon("workflows signups welcome ada", { code: options }),
    await runMuon("workflows signups welcome --json", { code: options }),
    await runMuon("bot", { code: options, stdin: "workflows signups welcome ada\n" }),
  ];
  for (const text of progressTexts) {
    assert.match(text, /"done":77,"uploadToken":"\[redacted\]","link":"[^"]*=\[redacted\]"/);
  }
  assert.equal((await run.status()).progress.uploadToken, "s3cret");
});
