/** `muon mcp` with the official client of the Model Context Protocol. */
// The package exports its types only under paths without ".js", and Deno does not look for them elsewhere.
// @ts-types="@modelcontextprotocol/sdk/client/index"
// test: slow, on bun
// test: heavy
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
// @ts-types="@modelcontextprotocol/sdk/client/stdio"
import { StdioClientTransport } from "@modelcontextprotocol/sdk/client/stdio.js";
// @ts-types="@modelcontextprotocol/sdk/client/streamableHttp"
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
// @ts-types="@modelcontextprotocol/sdk/types"
import { ToolListChangedNotificationSchema } from "@modelcontextprotocol/sdk/types.js";
import * as latest from "@modelcontextprotocol/client";
import * as latestStdio from "@modelcontextprotocol/client/stdio";
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import { type Context, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { blocksOf } from "../../tests/support/snippets.ts";
import { NEEDS_POSIX } from "../../tests/support/systems.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { currentRuntime, ROOT, runCommand } from "../../tools/runtimes.ts";

const Order = z.object({ id: z.string(), quantity: z.int().min(1) });

@Service("shop.orders")
class Orders {
  @Method({
    input: z.object({ id: z.string() }),
    output: Order,
    readOnly: true,
    description: "One order by its id",
  })
  get({ id }: { id: string }, ctx: Context) {
    if (id === "token") return { id: ctx.metadata.get("authorization") ?? "", quantity: 1 };
    if (id === "0") throw new MuonError("not_found", "no order 0");
    if (id === "bug") throw new Error("cannot read /srv/orders.db");
    return { id, quantity: 2 };
  }

  @Method({ input: Order, idempotent: true })
  put(_: z.infer<typeof Order>) {}

  @Method({ input: z.string(), output: z.string(), readOnly: true })
  echo(text: string) {
    return text;
  }

  @Method({ output: z.number(), readOnly: true })
  async *track(_: void, ctx: Context) {
    for (let n = 0; !ctx.signal.aborted; n++) yield await Promise.resolve(n);
  }

  @Method({ input: z.number(), output: z.number(), kind: "client", readOnly: true })
  async sum(items: AsyncIterable<number>) {
    let sum = 0;
    for await (const item of items) sum += item;
    return sum;
  }
}

let directory: string;
const services: { stop(): Promise<void> }[] = [];
const start = async (target: object) => {
  const service = createService({ registryAddress: directory, broker: "memory", log: SILENT }).handle(target);
  services.push(service);
  await service.start();
  return service;
};
before(async () => {
  directory = await mkdtemp(join(tmpdir(), "muon-mcp-"));
  await start(Orders);
});
after(async () => {
  for (const service of services) await service.stop();
  await rm(directory, { recursive: true });
});

/** An assistant that starts `muon mcp`. */
async function assistant(...args: readonly string[]): Promise<Client & AsyncDisposable> {
  const { file, args: all } = runCommand(currentRuntime(), "toolkit/cli/muon.ts", ["mcp", ...args]);
  const client = new Client({ name: "test", version: "1" });
  const env = {
    ...process.env as Record<string, string>,
    MUON_REGISTRY_ADDRESS: directory,
    MUON_AUTH_TOKEN: "s3cret",
  };
  await client.connect(
    new StdioClientTransport({ command: file, args: [...all], env, cwd: ROOT, stderr: "ignore" }),
  );
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.close() });
}

/** A client that speaks only version 2026-07-28. */
const latestClient = () =>
  new latest.Client({ name: "test", version: "1" }, { versionNegotiation: { mode: { pin: "2026-07-28" } } });

const textOf = ({ content, isError = false }: Awaited<ReturnType<Client["callTool"]>>) => {
  const [first] = content as { text: string }[];
  return { text: first!.text, isError };
};

describe("over stdin and stdout", () => {
  test("methods that change nothing are tools, with their schemas and hints", async () => {
    await using client = await assistant("--expose", "shop.orders");
    const { tools } = await client.listTools();
    assert.deepEqual(tools.map(({ name }) => name), [
      "shop_orders_get",
      "shop_orders_echo",
      "shop_orders_track",
      "shop_orders_sum",
    ]);
    const { text } = textOf(await client.callTool({ name: "shop_orders_get", arguments: { id: "token" } }));
    assert.match(text, /Bearer s3cret/);
    const [get] = tools;
    assert.equal(get!.description, "One order by its id");
    assert.deepEqual(get!.inputSchema, {
      type: "object",
      properties: { id: { type: "string" } },
      required: ["id"],
    });
    assert.deepEqual(get!.annotations, {
      readOnlyHint: true,
      idempotentHint: true,
      destructiveHint: false,
      openWorldHint: false,
    });
  });

  test("a call returns the output, and an error names the argument that is wrong", async () => {
    await using client = await assistant("--expose", "shop.orders", "--allow_changes");
    const call = async (name: string, args: Record<string, unknown>) =>
      textOf(await client.callTool({ name: `shop_orders_${name}`, arguments: args }));
    assert.deepEqual(await call("get", { id: "7" }), { text: '{"id":"7","quantity":2}', isError: false });
    assert.deepEqual(await call("echo", { input: "hi" }), { text: "hi", isError: false });
    assert.deepEqual(await call("sum", { items: [1, 2, 3] }), { text: "6", isError: false });
    assert.deepEqual(await call("put", { id: "7", quantity: 1 }), { text: "done", isError: false });
    const wrong = await call("put", { id: "7", quantity: 0 });
    assert.equal(wrong.isError, true);
    assert.match(wrong.text, /^invalid_argument: .*quantity: /);
    assert.deepEqual(await call("get", { id: "0" }), { text: "not_found: no order 0", isError: true });
    assert.deepEqual(await call("get", { id: "bug" }), { text: "internal: internal error", isError: true });
    assert.match((await call("track", {})).text, /^0\n1\n2\n[^]*\n49\n\(more values follow/);
    assert.match((await call("missing", {})).text, /There is no tool shop_orders_missing/);
  });

  test("nothing is a tool that is not exposed, or that may change something", async () => {
    await using client = await assistant();
    assert.deepEqual((await client.listTools()).tools, []);
    await using other = await assistant("--expose", "shop.orders");
    const put = { name: "shop_orders_put", arguments: { id: "7", quantity: 1 } };
    assert.equal(textOf(await other.callTool(put)).isError, true);
  });

  test("the client is notified when a service starts", async () => {
    await using client = await assistant("--expose", "shop.*");
    const changed = new Promise<void>((resolve) => {
      client.setNotificationHandler(ToolListChangedNotificationSchema, () => resolve());
    });
    @Service("shop.later")
    class Later {
      @Method({ output: z.string(), readOnly: true })
      now() {
        return "now";
      }
    }
    await start(Later);
    await changed;
    assert.equal(textOf(await client.callTool({ name: "shop_later_now" })).text, "now");
  });

  test("a client of version 2026-07-28 hears of changes while it listens", async () => {
    const { file, args } = runCommand(currentRuntime(), "toolkit/cli/muon.ts", ["mcp", "--expose", "news"]);
    const env = { ...process.env, MUON_REGISTRY_ADDRESS: directory };
    const client = latestClient();
    try {
      await client.connect(
        new latestStdio.StdioClientTransport({
          command: file,
          args: [...args],
          env,
          cwd: ROOT,
          stderr: "ignore",
        }),
      );
      const changed = new Promise((resolve) =>
        client.setNotificationHandler("notifications/tools/list_changed", resolve)
      );
      await client.listen({ toolsListChanged: true });
      @Service("news")
      class News {
        @Method({ output: z.string(), readOnly: true })
        now() {
          return "now";
        }
      }
      await start(News);
      await changed;
      assert.equal(textOf(await client.callTool({ name: "news_now" })).text, "now");
    } finally {
      await client.close();
    }
  });

  test("more than 40 tools are found by find_tool", async () => {
    const many = Object.fromEntries(Array.from({ length: 41 }, (_, n) => [`report${n}`, () => n]));
    const definition = {
      name: "many",
      version: "1",
      handler: "Many",
      metadata: {},
      forward: [],
      subscriptions: [],
      endpoints: Object.keys(many).map((member) => ({
        name: `Many.R${member.slice(1)}`,
        member,
        idempotent: true,
        readOnly: true,
        description: `Returns the report of month ${member.slice(6)}`,
      })),
    };
    const service = createService({ registryAddress: directory, broker: "memory", log: SILENT });
    services.push(service.handle(definition, many));
    await service.start();
    await using client = await assistant("--expose", "many");
    const { tools } = await client.listTools();
    assert.deepEqual(tools.map(({ name }) => name), ["find_tool", "call_tool"]);
    const found = textOf(
      await client.callTool({ name: "find_tool", arguments: { query: "report month 17" } }),
    );
    assert.equal(JSON.parse(found.text).name, "many_report17");
    const call = { name: "call_tool", arguments: { name: "many_report17" } };
    assert.equal(textOf(await client.callTool(call)).text, "17");
    for (const misplaced of [{ dryRun: true }, { arguments: '{"dryRun":true}' }]) {
      const result = await client.callTool({ ...call, arguments: { ...call.arguments, ...misplaced } });
      assert.match(textOf(result).text, /pass all arguments of the tool in the object arguments/);
    }
  });
});

test("over HTTP, clients need the token", async () => {
  const token = "0123456789abcdef";
  await using server = spawnOn(currentRuntime(), "toolkit/cli/muon.ts", {
    args: ["mcp", "--expose", "shop.orders", "--mcp_address", "127.0.0.1:0", "--mcp_token", token, "--json"],
    env: { MUON_REGISTRY_ADDRESS: directory },
  });
  const [, url] = await server.ready(/"url":"([^"]+)"/);
  const headers = { authorization: `Bearer ${token}` };
  for (
    const [client, Transport] of [
      [new Client({ name: "test", version: "1" }), StreamableHTTPClientTransport],
      [latestClient(), latest.StreamableHTTPClientTransport],
    ]
  ) {
    await client.connect(new Transport(new URL(url!), { requestInit: { headers } }));
    assert.equal((await client.listTools()).tools.length, 4);
    const result = await client.callTool({ name: "shop_orders_get", arguments: { id: "7" } });
    assert.equal(textOf(result).text, '{"id":"7","quantity":2}');
    await client.close();
  }

  const body = '{"jsonrpc":"2.0","id":1,"method":"tools/list"}';
  const post = async (more: Record<string, string>) => {
    const response = await fetch(url!, {
      method: "POST",
      body,
      headers: { "content-type": "application/json", ...more },
    });
    await response.body?.cancel();
    return response.status;
  };
  assert.equal(await post({}), 401);
  assert.equal(await post({ ...headers, origin: "https://evil.example" }), 403);
  assert.equal(await post(headers), 200);
});

test(
  "with the guide's configuration, it finds the services of a terminal; without its env, it says where it looked",
  {
    skip: NEEDS_POSIX,
  },
  async () => {
    const guide = await readFile(join(ROOT, "docs/guides/ai_assistants.md"), "utf8");
    const { args: [, ...args], env: shown = {} } = JSON.parse(blocksOf(guide)[0].code).mcpServers.shop;
    const terminal = { TMPDIR: join(directory, ".terminal"), XDG_STATE_HOME: join(directory, ".state") };
    // These stand in for /tmp and the home directory.
    const usual = { TMP: join(directory, ".usual"), HOME: join(directory, ".home") };
    for (const folder of Object.values({ ...terminal, ...usual })) await mkdir(folder);
    await using catalog = spawnOn(currentRuntime(), "examples/shop/catalog.ts", { env: terminal });
    await catalog.ready(/shop\.catalog/);
    const ask = async (env) => {
      const command = runCommand(currentRuntime(), "toolkit/cli/muon.ts", args);
      const transport = new StdioClientTransport({
        command: command.file,
        args: [...command.args],
        env: { ...command.env, ...usual, ...env },
        cwd: ROOT,
        stderr: "pipe",
      });
      let stderr = "";
      transport.stderr.on("data", (text) => stderr += text);
      const client = new Client({ name: "test", version: "1" });
      await client.connect(transport);
      const { tools } = await client.listTools().finally(() => client.close());
      await until(() => stderr.includes("muon mcp:"));
      return { tools, stderr };
    };
    const [found, lost] = await Promise.all([
      ask(Object.fromEntries(Object.keys(shown).map((name) => [name, terminal[name]]))),
      ask({}),
    ]);
    assert.match(found.tools[0]?.name ?? found.stderr, /^shop_catalog_/);
    assert.deepEqual(Object.keys(shown), Object.keys(terminal));
    assert.deepEqual(lost.tools, []);
    assert.match(
      lost.stderr,
      /0 tools in the file registry at \S+\/\.usual\/muon-\d+\/muon\/registry[^]*TMPDIR/,
    );
  },
);
