/** `--log_file` and the option `logFile`. */
// test: heavy
import assert from "node:assert/strict";
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect, type Context, createService, jsonLogger, Method, Service, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime, runCommand } from "../../../tools/runtimes.ts";
import { spawnProgram } from "../../support/processes.ts";
import { runMuon, startMuon } from "../../support/command.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-log-"));
after(() => rmSync(folder, { recursive: true, force: true }));

const linesOf = (text: string) => text.trimEnd().split("\n").map((line) => JSON.parse(line));
const messages = (file: string) => linesOf(readFileSync(file, "utf8")).map(({ message }) => message);

@Service("diary")
class Diary {
  @Method()
  note(message: string, ctx: Context) {
    ctx.log.info(message, { token: "s3cret" });
  }
}

async function diary(options) {
  const service = createService({ ...inMemory({ isolated: true }), logLevel: "info", ...options }).handle(
    Diary,
  );
  await service.start();
  return {
    note: (text: string) => service.call("diary", "Diary.Note", text),
    [Symbol.asyncDispose]: () => service.stop(),
  };
}

function talker(...flags: string[]) {
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/talker.ts", flags);
  return spawnProgram(file, { args, env: { ...env, MICRO_REGISTRY_ADDRESS: join(folder, "registry") } });
}

test("--log_file appends JSON lines in place of stderr, also why a start fails", async () => {
  const file = join(folder, "talker.log");
  writeFileSync(file, '{"message":"earlier"}\n');
  await using service = talker("--log_file", file);
  await service.ready(/ready/);
  await using mesh = await connect({ registryAddress: join(folder, "registry"), log: SILENT });
  await mesh.call("talker", "Talker.Log", 1, { timeout: 20_000 });
  const { address } = await until(() => linesOf(readFileSync(file, "utf8")).find((line) => line.address));
  await using second = talker("--log_file", file, "--server_address", address);
  assert.equal(await second.exited, 1);
  assert.equal(await service.stop("SIGTERM"), 0);
  assert.match(messages(file).join("\n"), /^earlier\n[^]*started\nx{1000}\n[^]*in use[^]*stopped$/);
  assert.doesNotMatch(service.stderr, /"level"/);
});

test("the log file follows a rename, a removal and copytruncate", async () => {
  const file = join(folder, "rotated.log");
  await using service = await diary({ logFile: file });
  await service.note("one");
  renameSync(file, `${file}.1`);
  await service.note("two");
  copyFileSync(file, `${file}.2`);
  truncateSync(file);
  await service.note("three");
  assert.deepEqual([messages(`${file}.1`).at(-1), messages(`${file}.2`), messages(file)], ["one", ["two"], [
    "three",
  ]]);
  rmSync(file);
  await service.note("four");
  const [{ time, level, message, token }] = linesOf(readFileSync(file, "utf8"));
  assert.deepEqual([level, message, token, Date.parse(time) > 0], ["info", "four", "[redacted]", true]);
});

test("a line that another process left unfinished is not joined to the next", async () => {
  const file = join(folder, "torn.log");
  await using service = await diary({ logFile: file });
  writeFileSync(file, '{"mess', { flag: "a" });
  await service.note("whole");
  const [torn, next] = readFileSync(file, "utf8").trimEnd().split("\n").slice(-2);
  assert.deepEqual([torn, JSON.parse(next!).message], ['{"mess', "whole"]);
});

test("on a full disk, lines are counted, and the log goes on when there is room", {
  skip: without("namespaces"),
}, async () => {
  const disk = join(folder, "disk");
  mkdirSync(disk);
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/full_log.ts", [disk]);
  await using program = spawnProgram("unshare", {
    args: ["-m", "sh", "-c", 'mount -t tmpfs -o size=64k muon "$0" && exec "$@"', disk, file, ...args],
    env,
  });
  assert.equal(await program.exited, 0, program.stderr);
  const lines = program.stdout.trimEnd().split("\n");
  const [torn] = lines.splice(-3, 1);
  assert.match(torn!, /^\{[^{}]*$/);
  const whole = linesOf(lines.join("\n"));
  const [lost, again] = whole.splice(-2);
  assert.deepEqual([whole.length + lost.lines, again.message], [100, "again"]);
  const reported = linesOf(program.stderr);
  assert.match(reported[0].error, /ENOSPC|No space/);
  assert.deepEqual(reported.map(({ message }) => message), [
    "cannot write the log file",
    "cannot write the log file",
    lost.message,
  ]);
});

test("a program's own logger gets the lines, too", async () => {
  const file = join(folder, "both.log");
  let own = "";
  await using service = await diary({ logFile: file, log: jsonLogger((line) => own += line) });
  await service.note("twice");
  assert.deepEqual([messages(file).at(-1), linesOf(own).at(-1).message], ["twice", "twice"]);
});

test("a command that keeps running writes to --log_file, and refuses one that it cannot open", async () => {
  const file = join(folder, "sidecar.log");
  const code = inMemory({ isolated: true });
  await using os = startMuon(`os --log_level info --log_file '${file}'`, { code });
  await os.printed(/\S/);
  await until(() => messages(file).includes("started"));
  assert.match(
    await runMuon(`api --log_file '${join(folder, "no", "a.log")}'`, { code }),
    /Cannot open the log file ".*a\.log": .*(ENOENT|No such file)[^]*exit 2/,
  );
});

test("the file says why a start fails on a file of its settings, and why a command fails", async () => {
  const file = join(folder, "failures.log");
  const missing = join(folder, "missing.pem");
  await using service = talker("--log_file", file, "--tls_cert_file", missing, "--tls_key_file", missing);
  await service.exited;
  await runMuon(`call nobody ping --log_file ${file}`, { code: inMemory({ isolated: true }) });
  assert.match(messages(file).join("\n"), /missing\.pem.*\n.*nobody/);
});

test("--log_file=- is stderr", async () => {
  await using service = talker("--log_file=-");
  await service.ready(/ready/);
  assert.ok(!existsSync("-"));
  await using mesh = await connect({ registryAddress: join(folder, "registry"), log: SILENT });
  await mesh.call("talker", "Talker.Log", 1, { timeout: 20_000 });
  await until(() => service.stderr.includes("xxx"));
});

test("a line that another process is still writing gets no empty line after it", async () => {
  const file = join(folder, "shared.log");
  await using service = await diary({ logFile: file });
  writeFileSync(file, '{"message":', { flag: "a" });
  const { wait } = Atomics;
  using stack = new DisposableStack();
  stack.defer(() => Atomics.wait = wait);
  // The other process finishes its line while this one pauses.
  Atomics.wait = () => {
    writeFileSync(file, '"other"}\n', { flag: "a" });
    return "timed-out";
  };
  await service.note("own");
  assert.deepEqual(messages(file).slice(-2), ["other", "own"]);
});

test(
  "with --log_file /dev/stdout, lines wait for a slow reader",
  { skip: !existsSync("/dev/stdout") },
  async () => {
    const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/log_burst.ts", [
      "/dev/stdout",
      "100",
    ]);
    await using program = spawnProgram("sh", {
      args: ["-c", '"$0" "$@" | { read -r first; sleep 0.1; cat; }', file, ...args],
      env,
    });
    assert.equal(await program.exited, 0);
    assert.deepEqual([linesOf(program.stdout).length, program.stderr], [99, ""]);
  },
);
