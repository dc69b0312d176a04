import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, Service, SILENT } from "../../mod.ts";
import { Workflow, workflows } from "../../os/mod.ts";
import { startWeb } from "../../tests/support/shop.ts";

@Service("signups")
class Signups {
  @Workflow({ input: z.object({ email: z.string(), password: z.string() }) })
  async welcome(_, flow) {
    await flow.step("resetToken", () => "s3cret");
    await flow.step("link", () => "https://shop.example/confirm?code=s3cret");
  }
}

test("the dashboard shows the values of a run without their secrets, and exports no run", async () => {
  const options = { registry: "memory", broker: "memory", settings: { kv: "memory:" } };
  await using service = createService({ ...options, log: SILENT }).handle(Signups);
  await service.start();
  const run = workflows(service, "signups").welcome("ada");
  await run.start({ email: "ada@shop.example", password: "s3cret" });
  await run.result();
  await using web = await startWeb(options);
  const ask = (action) =>
    fetch(`${web.url}/-/runs`, {
      method: "POST",
      headers: { "content-type": "application/json", ...web.headers },
      body: JSON.stringify({ service: "signups", workflow: "welcome", id: "ada", action }),
    });
  const values = await (await ask("values")).text();
  assert.match(values, /ada@shop\.example.*resetToken.*confirm\?code=\[redacted\]/);
  assert.doesNotMatch(values, /s3cret/);
  assert.match(await (await ask("export")).text(), /"status":"permission_denied"/);
});
