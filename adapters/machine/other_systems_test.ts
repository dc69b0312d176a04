/** The platform on an imitated Windows and macOS. `tests/platforms/` runs the real builds. */
// test: every runtime
// test: heavy
import assert from "node:assert/strict";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { createFileRegistry } from "../../runtime/registry/file/file.ts";
import { UserKey } from "../../runtime/base/system/user_key.ts";
import { ownSystem } from "../../tests/support/own_adapter.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { spawnOn, spawnProgram } from "../../tests/support/processes.ts";
import { imitate, NEEDS_POSIX, systemError } from "../../tests/support/systems.ts";
import { binaryOf, currentRuntime } from "../../tools/runtimes.ts";
import { ownState } from "../../tools/test/state.ts";
import { stateDirectory } from "./state_directory.ts";
import { windowsFiles } from "./windows_files.ts";
import { listenError } from "../web/address.ts";

const parent = mkdtempSync(join(tmpdir(), "muon-systems-"));
after(() => rmSync(parent, { recursive: true }));

function folderWith(...files) {
  const folder = mkdtempSync(join(parent, "folder-"));
  mkdirSync(join(folder, "muon"));
  for (const file of files) writeFileSync(join(folder, "muon", file), "A".repeat(44));
  return folder;
}

test("open modes are refused on macOS, and mean nothing on Windows", { skip: NEEDS_POSIX }, async () => {
  const folder = folderWith("key");
  chmodSync(folder, 0o777);
  chmodSync(join(folder, "muon", "key"), 0o666);
  for (const [platform, status] of [["darwin", "rejected"], ["win32", "fulfilled"]]) {
    using _ = imitate(platform, { XDG_STATE_HOME: folder });
    const system = ownSystem();
    await using registry = createFileRegistry({ system, directory: folder });
    const results = await Promise.allSettled([registry.listServices(), new UserKey(system).proofFor("node")]);
    assert.deepEqual(results.map((result) => result.status), [status, status]);
  }
});

describe("a file that another program has open on Windows", () => {
  async function attempt(operation, { code, failures }) {
    const clock = new VirtualClock();
    let attempts = 0;
    const busy = () => ++attempts > failures ? Promise.resolve() : Promise.reject(systemError(code));
    const done = windowsFiles({ [operation]: busy }, clock)[operation]("file").catch((error) => error.code);
    await clock.advance(10_000);
    return { error: await done, attempts };
  }

  test("is used when the file is free again", async () => {
    for (const operation of ["read", "writeAtomic", "remove", "stat"]) {
      for (const code of ["EPERM", "EACCES", "EBUSY"]) {
        assert.deepEqual(await attempt(operation, { code, failures: 3 }), { error: undefined, attempts: 4 });
      }
    }
  });

  test("is given up after a while, and other errors are not tried again", async () => {
    assert.deepEqual(await attempt("read", { code: "EPERM", failures: 99 }), {
      error: "EPERM",
      attempts: 10,
    });
    assert.deepEqual(await attempt("read", { code: "EIO", failures: 99 }), { error: "EIO", attempts: 1 });
  });
});

describe("the state directory", () => {
  function onWindows(variables) {
    using _ = imitate("win32");
    const warnings = [];
    const writeError = (line) => warnings.push(JSON.parse(line));
    return { directory: stateDirectory({ env: (name) => variables[name], writeError }), warnings };
  }

  test("is XDG_STATE_HOME if that has data, or if no folder has", () => {
    for (const [own, former] of [[["kv.db"], ["kv.db"]], [[], []], [[], [".DS_Store"]]]) {
      const variables = { XDG_STATE_HOME: folderWith(...own), LOCALAPPDATA: folderWith(...former) };
      assert.deepEqual(onWindows(variables), { directory: variables.XDG_STATE_HOME, warnings: [] });
    }
    assert.equal(onWindows({ XDG_STATE_HOME: "", LOCALAPPDATA: parent }).directory, parent);
  });

  test("stays where the data is, with one warning, and does not move while the process runs", () => {
    const variables = { XDG_STATE_HOME: folderWith(), LOCALAPPDATA: folderWith(".DS_Store", "kv.db") };
    const { directory, warnings: [{ from, to }] } = onWindows(variables);
    assert.equal(directory, variables.LOCALAPPDATA);
    assert.deepEqual({ from, to }, {
      from: join(directory, "muon"),
      to: join(variables.XDG_STATE_HOME, "muon"),
    });
    writeFileSync(join(to, "key"), "");
    assert.deepEqual(onWindows(variables), { directory, warnings: [] });
  });

  test("is not chosen while a folder cannot be read", { skip: NEEDS_POSIX }, () => {
    const loop = join(parent, "loop");
    symlinkSync(loop, loop);
    assert.throws(
      () => onWindows({ XDG_STATE_HOME: folderWith(), LOCALAPPDATA: loop }),
      /Cannot tell whether/,
    );
  });

  test("is XDG_STATE_HOME if Deno's permissions hide the system's folder", async () => {
    const env = { XDG_STATE_HOME: folderWith(), LOCALAPPDATA: folderWith("kv.db") };
    for (const platform of ["darwin", "win32"]) {
      const args = ["run", "--no-prompt", "--allow-env", "tests/fixtures/state_directory.ts", platform];
      await using program = spawnProgram(binaryOf("deno"), { args, env });
      assert.equal(await program.exited, 0, program.stderr);
      assert.equal(program.stdout.trim(), env.XDG_STATE_HOME);
    }
  });

  test("follows these rules on macOS, but not on Linux", { skip: NEEDS_POSIX }, async () => {
    const home = folderWith();
    const library = join(home, "Library", "Application Support");
    for (const folder of [library, join(home, ".local", "state")]) {
      mkdirSync(join(folder, "muon", "shop"), { recursive: true });
    }
    const on = async (platform, env) => {
      // Bun reads HOME only at its start.
      await using program = spawnOn(currentRuntime(), "tests/fixtures/state_directory.ts", {
        args: [platform],
        env,
      });
      assert.equal(await program.exited, 0, program.stderr);
      return program.stdout.trim();
    };
    const user = { HOME: home, LOCALAPPDATA: library, XDG_STATE_HOME: join(home, "new") };
    assert.equal(await on("darwin", user), library);
    assert.equal(await on("linux", user), user.XDG_STATE_HOME);

    // The runner of the tests must not reach that data.
    for (const platform of ["darwin", "win32"]) {
      const imitation = imitate(platform);
      const moved = ownState(folderWith());
      imitation[Symbol.dispose]();
      assert.equal(await on(platform, { ...user, ...moved }), moved.XDG_STATE_HOME);
    }
  });
});

test("the error for a port that is in use names a command of the system", () => {
  for (const [platform, command] of [["linux", /ss -ltnp/], ["darwin", /lsof/], ["win32", /netstat/]]) {
    using _ = imitate(platform);
    assert.match(listenError("127.0.0.1:80", systemError("EADDRINUSE")).message, command);
  }
});
