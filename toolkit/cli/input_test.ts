import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { createService, SILENT } from "../../mod.ts";
import { ECHO, SAMPLES } from "../../tests/fixtures/schemas.ts";
import { runMuon } from "../../tests/support/run_muon.ts";
import { readInput, readStreamInputItems } from "./input.ts";

const stdin = (chunks) => ({
  io: {
    async *input() {
      yield* chunks;
    },
  },
});

test("lines of stdin may have a byte order mark, CRLF and empty lines", async () => {
  const items = readStreamInputItems(["-"], stdin([Buffer.from('\ufeff"Café"\r\n2\n\n3\r\n\r\n')]));
  assert.deepEqual(await Array.fromAsync(items), ["Café", 2, 3]);
});

test("stdin in another encoding, or without an end, is an error", async () => {
  const spaces = Buffer.alloc(1 << 20, " ");
  function* endless() {
    while (true) yield spaces;
  }
  for (
    const read of [(how) => readInput(["-"], how), (how) => Array.fromAsync(readStreamInputItems(["-"], how))]
  ) {
    await assert.rejects(read(stdin([Buffer.from('"Café"', "latin1")])), /Cannot read stdin: .* not UTF-8/);
    await assert.rejects(read(stdin(endless())), /stdin is larger than 16 MiB|stdin: a line has more than/);
  }
});

test("muon call reads dates, bigints and bytes from JSON, as it prints them", async () => {
  await using service = createService({ registry: "memory", broker: "memory", log: SILENT }).handle(...ECHO);
  await service.start();
  for (const method of ["native", "bytes"]) {
    const input = JSON.stringify(SAMPLES[method]);
    const { text } = await runMuon([
      "call",
      "echo",
      method,
      input,
      "--registry=memory",
      "--broker=memory",
      "--json",
    ]);
    assert.equal(text, `${input}\n`);
  }
});
