/** What `run` does with a command line and with signals, on a machine in memory. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  registryThat,
  service,
  within,
  type World,
  world,
} from "../../tests/support/worlds/service_world.ts";
import { createService, type ServiceOptions } from "../../mod.ts";
import { sleep } from "../base/system/clock.ts";

describe("run", () => {
  /** Runs until it says that it runs. */
  async function running(made: World, options: ServiceOptions = {}) {
    const started = Promise.withResolvers<void>();
    const given = service(made, { ...options, afterStart: () => started.resolve() });
    const run = given.service.run();
    run.catch(started.reject);
    await started.promise;
    await made.clock.advance(0);
    return { ...given, run };
  }

  test("run prints the banner only if the log format is text, the default on a terminal", async () => {
    const ways: readonly [Parameters<typeof world>[0], boolean][] = [
      [{}, false],
      [{ terminal: true }, true],
      [{ args: ["--log_format=text"] }, true],
      [{ terminal: true, env: { MICRO_LOG_FORMAT: "json" } }, false],
    ];
    for (const [machine, greets] of ways) {
      const made = world(machine);
      const { run } = await running(made);
      assert.equal(made.system.platform.stderr.startsWith("muon: greeter"), greets, JSON.stringify(machine));
      made.system.platform.raise("SIGTERM");
      await within(made.clock, run);
    }
    for (const args of [["--log-format", "json"], ["--log_format=json"]]) {
      const wrong = world({ terminal: true, args: ["--bogus", ...args] });
      await service(wrong).service.run();
      assert.match(JSON.parse(wrong.system.platform.stderr).message, /--bogus/);
    }
    const wrong = world({ terminal: true, args: ["--bogus"] });
    await service(wrong).service.run();
    assert.match(wrong.system.platform.stderr, /^Unknown flag --bogus/);
  });

  test("run prints the banner on a terminal, and ends at the first signal", async () => {
    for (const signal of ["SIGINT", "SIGTERM"] as const) {
      const made = world({ terminal: true });
      const { run } = await running(made);
      const { platform } = made.system;
      assert.match(platform.stderr, /^muon: greeter 1\.0\.0\n {2}address {3}127\.0\.0\.1:8080 \(muon\.v1/m);
      platform.raise(signal);
      await within(made.clock, run);
      assert.equal(platform.exitCode, undefined, "it ends by itself");
      assert.equal(platform.raise(signal), 0, "and listens to signals no more");
      assert.deepEqual(await made.registry.listServices(), []);
      await made.clock.advance(3_000);
      assert.equal(platform.exitCode, 0, "unless something keeps it alive");
    }
  });

  test("ends at once at a second signal, unless that is the first one, forwarded by a parent process", async () => {
    for (const first of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
      const made = world();
      const { run, service: one, entered, release } = await running(made);
      const { platform } = made.system;
      const call = one.call("greeter", "Greeter.Hang", undefined, { timeout: 60_000 });
      await entered;
      platform.raise(first);
      for (const forwarded of ["SIGINT", "SIGTERM", "SIGHUP"] as const) platform.raise(forwarded);
      await made.clock.advance(499);
      platform.raise("SIGTERM");
      assert.equal(platform.exitCode, undefined);
      await made.clock.advance(1);
      platform.raise("SIGHUP");
      assert.equal(platform.exitCode, undefined, "a terminal that closes is not impatient");
      platform.raise("SIGINT");
      assert.equal(platform.exitCode, 130);
      release();
      await call;
      await within(made.clock, run);
    }
  });

  test("after Ctrl-C on a terminal, run says what it waits for and how to end at once", async () => {
    for (
      const [signal, terminal, busy] of [
        ["SIGINT", true, true],
        ["SIGTERM", true, true],
        ["SIGINT", false, true],
        ["SIGINT", true, false],
      ] as const
    ) {
      const made = world({ terminal });
      const { run, service: one, entered, release } = await running(made);
      const call = busy ? one.call("greeter", "Greeter.Hang", undefined, { timeout: 60_000 }) : undefined;
      if (busy) await entered;
      made.system.platform.raise(signal);
      const said = made.system.platform.stderr.includes(
        "waiting for 1 call to finish; press Ctrl-C again to end at once\n",
      );
      assert.equal(said, signal === "SIGINT" && terminal && busy);
      release();
      await call;
      await within(made.clock, run);
    }
  });

  test("a signal during the start ends run without an error", async () => {
    const made = world();
    const asked = Promise.withResolvers<void>();
    const registry = registryThat(made.registry, {
      register: () => {
        asked.resolve();
        return new Promise(() => {});
      },
    });
    const run = service(made, { registry, stopTimeout: 1_000 }).service.run();
    await asked.promise;
    made.system.platform.raise("SIGTERM");
    await within(made.clock, run);
    assert.equal(await made.listens(), false);
    assert.equal(made.system.platform.exitCode, undefined);
  });

  test("a signal during afterStart ends run without an error, after the service has stopped", async () => {
    const made = world();
    const begun = Promise.withResolvers<void>();
    const order: string[] = [];
    const run = service(made, {
      afterStart: async () => {
        begun.resolve();
        await sleep(made.clock, 3_000);
        order.push("afterStart");
      },
      afterStop: () => order.push("afterStop"),
    }).service.run();
    await begun.promise;
    made.system.platform.raise("SIGTERM");
    await within(made.clock, run);
    assert.deepEqual(order, ["afterStart", "afterStop"]);
    assert.equal(await made.listens(), false);
  });

  test("run ends when the program stops the service, and does not end the process", async () => {
    const made = world();
    const { run, service: one } = await running(made);
    one.stop();
    await within(made.clock, run);
    await made.clock.advance(60_000);
    assert.equal(made.system.platform.exitCode, undefined);
  });

  test("run throws the program's own errors at the start and at the stop", async () => {
    await assert.rejects(service(world(), { registry: "memry" }).service.run(), TypeError);
    const beforeStart = () => {
      throw new RangeError("no such thing");
    };
    await assert.rejects(service(world(), { beforeStart }).service.run(), /no such thing/);

    const other = world();
    const { run } = await running(other, { beforeStop: () => Promise.reject(new Error("not saved")) });
    other.system.platform.raise("SIGTERM");
    await assert.rejects(within(other.clock, run), /not saved/);
  });

  test("reads flags, over the environment and code", async () => {
    const made = world({
      args: ["--server_name=hi", "--server-address", ":9090"],
      env: { MICRO_SERVER_ADDRESS: ":1" },
    });
    const { run, service: one } = await running(made);
    assert.equal(one.address, "127.0.0.1:9090");
    assert.deepEqual((await made.registry.listServices()).map(({ name }) => name), ["hi"]);
    made.system.platform.raise("SIGTERM");
    await within(made.clock, run);
  });

  test("run exits with 2 for a wrong flag, and prints help if asked", async () => {
    const wrong = world({ args: ["--registy=x"] });
    await service(wrong).service.run();
    assert.equal(wrong.system.platform.exitCode, 2);
    assert.match(wrong.system.platform.stderr, /"Unknown flag --registy; did you mean ..--registry/);

    const help = world({ args: ["--bogus", "--help=true"], env: { MICRO_REGISTRY: "memry" } });
    await service(help).service.run();
    assert.equal(help.system.platform.exitCode, 0);
    assert.match(help.system.platform.stdout, /--registry TEXT +Registry: file, .*\(default: memory\)\n/);
    assert.equal(help.system.platform.stderr, "");
  });

  test("run exits with 2 for an invalid value, and names the value, its source and the valid ones", async () => {
    const wrong: readonly [Parameters<typeof world>[0], RegExp][] = [
      [
        { args: ["--registry=memry"] },
        /^Unknown registry "memry" \(--registry\); there is file, consul, denokv,.*did you mean "memory"/,
      ],
      [
        { args: ["--selector=blackls"] },
        /^Unknown selector "blackls" \(--selector\); there is random, roundrobin, leastconn/,
      ],
      [{ env: { MICRO_SELECTOR: "dns" } }, /^Unknown selector "dns" \(MICRO_SELECTOR\); there is random/],
      [
        { args: ["--broker=acme"] },
        /^Unknown broker "acme" \(--broker\); there is sqlite, http, .*memory\. If it/,
      ],
      [{ args: ["--transport=quic"] }, /^Unknown transport "quic" \(--transport\); there is .*ws/],
      [{ args: ["--server_address=127.0.0.1:99999"] }, /^--server_address must be .*:99999.*65535/],
      [{ args: ["--server_address=8080"] }, /^--server_address must be .*write :8080/],
      [{ args: ["--server_address=0.0.0.0:80"] }, /0\.0\.0\.0:80 \(--server_address\) without TLS/],
      [{ args: ["--server_advertise=me"] }, /^--server_advertise must be host:port/],
      [{ args: ["--server_advertise=me:0"] }, /^--server_advertise must be host:port/],
      [{ args: ["--server_name=a b"] }, /^--server_name: Service name must be .*"a b"/],
      [
        { args: ["--register_ttl=5", "--register_interval=3"] },
        /^--register_interval must be at most half of --register_ttl/,
      ],
      [{ env: { MUON_REGISTER_INTERVAL: "31s" } }, /^MUON_REGISTER_INTERVAL .* half of the default of --reg/],
      [{ args: ["--enable_tls"] }, /^--enable_tls needs a certificate/],
      [{ args: ["--broker_address=x:1"] }, /takes no address: current value of --broker_address/],
      [{ args: ["--transport=ws://u:s3cret@h:1"] }, /takes no address: .* is "\[redacted\]@h:1".*nats:ws:/],
      [{ args: ["--broker=amqp:/u:s3cret@h:1"] }, /^Unknown broker "amqp:\/\[redacted\]@h:1"/],
      [{ args: ["--max_concurrent_calls=0"] }, /^--max_concurrent_calls must be a whole number from 1/],
      [{ args: ["--server_name"] }, /--server_name/],
    ];
    for (const [machine, message] of wrong) {
      const made = world(machine);
      await service(made).service.run();
      const { exitCode, stderr, stdout } = made.system.platform;
      assert.equal(exitCode, 2, stderr);
      assert.match(JSON.parse(stderr).message, message);
      assert.equal(stdout, "");
      assert.equal(await made.listens(), false);
    }
  });

  test("run exits with 1 and without a stack for errors of the environment", async () => {
    const taken = world();
    await using _other = await taken.system.platform.serve({ port: 8080 });
    await service(taken).service.run();
    const gone = world({ args: ["--tls_cert_file=/gone.pem"] });
    await service(gone).service.run();
    const config = world({ env: { MUON_CONFIG_FILE: "/gone.json" } });
    await service(config).service.run();
    const away = world();
    const register = () => Promise.reject(new Error("it is asleep"));
    const registry = registryThat(away.registry, { register, deregister: register });
    await within(away.clock, service(away, { registry }).service.run());
    const why = [/in use/, /\/gone\.pem \(--tls_cert_file\): there is none/, /\/gone\.json/, /asleep/];
    for (const [index, { system: { platform } }] of [taken, gone, config, away].entries()) {
      assert.equal(platform.exitCode, 1);
      assert.match(JSON.parse(platform.stderr).message, why[index]!);
      assert.ok(!platform.stderr.includes("    at "), platform.stderr);
    }
  });

  test("run exits with 2 if the registry rejects a value that a flag has set", async () => {
    const register = () => Promise.reject(new RangeError("the node id is too long"));
    for (const args of [["--server_id=much-too-long"], []]) {
      const made = world({ args });
      const run = within(
        made.clock,
        service(made, { registry: registryThat(made.registry, { register }) }).service.run(),
      );
      if (args.length === 0) await assert.rejects(run, RangeError);
      else await run;
      assert.equal(made.system.platform.exitCode, args.length === 0 ? undefined : 2);
    }
  });

  test("says which flags have no effect", async () => {
    const made = world({ args: ["--client_pool_size=5"] });
    const { run } = await running(made);
    assert.ok(made.lines.some(({ message }) => /--client_pool_size has no effect/.test(String(message))));
    made.system.platform.raise("SIGTERM");
    await within(made.clock, run);
  });
});

describe("an action", () => {
  const flags = { run_client: { type: "boolean", help: "Launch the client" } } as const;

  test("an action can do something else than serve, depending on flags", async () => {
    const server = world();
    const { service: served } = service(server);
    await served.start();
    const { network } = server.system.platform;
    const said: unknown[] = [];
    const client = world({ args: ["--run_client", "John"], network, clock: server.clock });
    const one = createService({
      ...client.options,
      registry: server.registry,
      flags,
      action: async ({ run_client }, { args, connect }) => {
        if (!run_client) return;
        await using mesh = await connect();
        said.push(args, await mesh.call("greeter", "Greeter.Hello"));
        return false;
      },
    });
    await one.run();
    assert.deepEqual(said, [["John"], "hi"]);
    await within(server.clock, served.stop());
  });

  test("has its flags typed", () => {
    createService({
      flags: {
        loud: { type: "boolean", help: "x" },
        wait: { type: "duration", help: "x", default: 5 },
        word: { type: "string", help: "x" },
      },
      action: ({ loud, wait, word, ...rest }) => {
        const known: [boolean, number, string | undefined] = [loud, wait, word];
        // @ts-expect-error: it may be undefined, since it has no default
        const text: string = word;
        // @ts-expect-error: there is no such flag
        return [known, text, rest.quiet].length > 3;
      },
    });
  });

  test("an action runs before the service starts, and its errors are thrown", async () => {
    const made = world();
    const started = Promise.withResolvers<void>();
    const order: unknown[] = [];
    const one = createService({
      ...made.options,
      name: "quiet",
      flags,
      action: async ({ run_client }, context) => {
        order.push(run_client, await made.listens(), context.service === one);
      },
      afterStart: () => started.resolve(),
    });
    const run = one.run();
    await started.promise;
    assert.deepEqual(order, [false, false, true]);
    await made.clock.advance(0);
    made.system.platform.raise("SIGTERM");
    await within(made.clock, run);

    const failing = createService({ ...world().options, action: () => Promise.reject(new Error("no")) });
    await assert.rejects(failing.run(), /no/);
  });
});
