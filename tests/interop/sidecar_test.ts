/** The Python and Go programs of `examples/sidecar`, each behind `muon sidecar`. */
// test: installs
// test: very heavy
// test: slow, on bun
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { assertGolden, runMuon, type RunningMuon, startMuon } from "../support/command.ts";
import { type NotesWorld, startNotes } from "../support/notes.ts";
import { buildGo } from "./go.ts";

const EXAMPLE = join(ROOT, "examples", "sidecar");
const skip = without("python");

describe("behind a sidecar", { skip }, () => {
  let world: NotesWorld;
  let python: RunningMuon;
  const registered = async (muon: RunningMuon, service: string) => {
    const address = await muon.printed(/ready .* at (\S+)/);
    await until(async () => (await world.mesh.registry.getService(service)).length > 0);
    return address;
  };

  before(async () => {
    world = await startNotes();
    python = startMuon(
      "sidecar --sidecar_address :0 --server_name ml.scorer --server_version 1.0.0 --server_id 22222222 " +
        `--sidecar_describe '${EXAMPLE}/openapi.json' --subscribe review.written=/reviews -- python3 '${EXAMPLE}/scorer.py'`,
      world,
    );
    await registered(python, "ml.scorer");
  });
  after(async () => {
    await python[Symbol.asyncDispose]();
    await world[Symbol.asyncDispose]();
  });

  test("a Python program is called by the typed client", async () => {
    const scorer = world.mesh.client<{ score(input: { text: string }): { score: number } }>("ml.scorer");
    assert.deepEqual(await scorer.score({ text: "good café" }), { score: 0.5 });
  });

  test("a Python program accepts a call that is not idempotent, which Deno sends in chunks", async () => {
    const address = `http://${await registered(python, "ml.scorer")}`;
    assert.deepEqual(await world.mesh.call("ml.scorer", "Scorer.Score", { text: "good" }, { address }), {
      score: 1,
    });
  });

  test("commands show a Python program like any other service", async () => {
    let text = `$ muon sidecar --server_name ml.scorer … -- python3 scorer.py\n${python.output}\n`;
    for (
      const line of [
        "get ml.scorer",
        "types ml.scorer",
        "stats ml.scorer",
        "call ml.scorer score text=great",
        "call ml.scorer score text:=1",
      ]
    ) {
      text += `$ muon ${line}\n${await runMuon(`${line} --timeout 30s`, world)}\n`;
    }
    assertGolden("real/python", text.replaceAll(/:\d{5}\b/g, ":49152"));
    assert.match(await runMuon("health ml.scorer --timeout 30s", world), / ok /);
    assert.match(await runMuon("why ml.scorer score --from ml.scorer --timeout 30s", world), /would call/);
  });

  test("a Python program handles an event and publishes one, in the same trace", async () => {
    const trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    await world.mesh.publish("review.written", { text: "fast" }, {
      metadata: { traceparent: `00-${trace}-00f067aa0ba902b7-01` },
    });
    const { event, metadata } = await until(() => world.notes.events[0]);
    assert.deepEqual(event, { text: "fast", score: 1 });
    assert.equal(metadata.traceparent?.slice(3, 35), trace);
  });

  test("a Go program without a description is called, calls Python, and stops with its sidecar", {
    skip: without("go"),
  }, async () => {
    const binary = buildGo("examples/sidecar/go");
    await using go = startMuon(
      `sidecar --sidecar_address :0 --server_name shop.reviews --healthcheck_url /health -- '${binary}'`,
      world,
    );
    const address = await registered(go, "shop.reviews");
    assert.equal(await runMuon("call shop.reviews judge text=great", world), `{ "positive": true }\n`);
    await assert.rejects(world.mesh.call("shop.reviews", "Reviews.Judge", {}), {
      status: "invalid_argument",
      detail: "text must be a string",
    });
    assert.match(
      await runMuon("why ml.scorer score --from shop.reviews --timeout 30s", world),
      /22222222 .* 100%/,
    );
    await go[Symbol.asyncDispose]();
    await assert.rejects(fetch(`http://${address}/health`));
    assert.doesNotMatch(await runMuon("list", world), /shop.reviews/);
  });
});
