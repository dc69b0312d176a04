/** Other people's tools use the gateway by its OpenAPI document alone. They are installed from npm and PyPI. */

// test: once
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { copyFile, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { z } from "zod";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { accountOf, allow, allowPublic, auth } from "../../os/mod.ts";
import { defineWeb, openApiHandler } from "../../web/site/mod.ts";
import { without } from "../../tools/programs.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { Orders } from "../fixtures/rest_orders.ts";
import { ECHO } from "../fixtures/schemas.ts";
import { publicDoor } from "../support/entry_points.ts";
import { spawnOn } from "../support/processes.ts";

const KEY = "0123456789abcdef0123456789abcdef";
/** Leaves out the requests that the gateway treats differently on purpose, which JSON Schema cannot say. */
const HOOKS = String.raw`import re, schemathesis

@schemathesis.hook
def filter_case(context, case):
    query = case.query or {}
    return not (
        # This name is always refused.
        "__proto__" in repr((case.body, query))
        # An empty value is a field that was not filled in.
        or "" in query.values()
        # An unknown parameter is ignored, and OpenAPI does not say how to send a key that is empty or has brackets.
        or not all(re.fullmatch(r"owner|since|ids|sort|limit|notify|price(\[[^\[\]]+\])?", name) for name in query)
        # A method that changes nothing takes GET, too.
        or (case.path, case.method) == ("/shop/count", "GET")
    )
`;
const stack = new AsyncDisposableStack();
let folder, url;

before(async () => {
  folder = stack.adopt(
    await mkdtemp(join(tmpdir(), "muon-openapi-")),
    (path) => rm(path, { recursive: true }),
  );
  const registryAddress = join(folder, "registry");
  const service = createService({ registryAddress, broker: "memory", log: SILENT });
  await stack.use(service.handle(...ECHO).handle(Orders)).start();
  await writeFile(join(folder, "keys"), `test ${createHash("sha256").update(KEY).digest("hex")} *\n`);
  const gateway = stack.use(spawnOn(currentRuntime(), "toolkit/cli/muon.ts", {
    args: ["api", "--expose=*", "--api_address=127.0.0.1:0", `--api_auth=keys:${join(folder, "keys")}`],
    env: { MUON_REGISTRY_ADDRESS: registryAddress },
  }));
  [url] = await gateway.ready(/http:\/\/127\.0\.0\.1:\d+/);
});
after(() => stack.disposeAsync());

const fetchDocument = () => fetch(`${url}/openapi.json`, { headers: { "x-api-key": KEY } });

/** Runs a program in the folder, and fails with its output if it does. */
async function run(file, ...args) {
  const [error, output] = await new Promise((done) =>
    execFile(file, args, { cwd: folder, maxBuffer: Infinity }, (error, out, err) => done([error, out + err]))
  );
  assert.ok(!error, `${file} ${args.join(" ")}\n${output}`);
  return output;
}

test(
  "a client that openapi-typescript generates compiles, and its calls arrive",
  { timeout: 300_000 },
  async () => {
    await writeFile(join(folder, "package.json"), '{"type":"module"}');
    // openapi-typescript needs the API of TypeScript 5.
    await run("npm", "install", "openapi-typescript@7.13.0", "openapi-fetch@0.17.0", "typescript@5.9.3");
    await writeFile(join(folder, "openapi.json"), await (await fetchDocument()).text());
    await run(
      "npx",
      "openapi-typescript",
      "openapi.json",
      "--default-non-nullable=false",
      "-o",
      "api.d.ts",
    );
    await copyFile(join(ROOT, "tests/fixtures/openapi_client.txt"), join(folder, "client.ts"));
    await run("npx", "tsc", "--strict", "--target", "es2022", "--module", "nodenext", "client.ts");
    assert.equal(await run("node", "client.js", url, KEY), "ok\n");
  },
);

test("a client that hey-api generates logs in with its option auth", { timeout: 300_000 }, async () => {
  @Service("users")
  class Users {
    @Method({ http: "POST /login", output: z.string(), interceptors: [allowPublic] })
    login(_, ctx) {
      return ctx.use(auth).issue({ id: "ada", scopes: ["profile"] });
    }

    @Method({ http: "GET /me", output: z.string(), interceptors: [allow("profile")] })
    me(_, ctx) {
      return accountOf(ctx).id;
    }
  }
  const document = openApiHandler({ title: "Users", errors: { schema: z.object({ problem: z.string() }) } });
  const web = defineWeb({ handlers: [document], errors: ({ status }) => ({ body: { problem: status } }) });
  await using door = await publicDoor([Users], { web });
  const site = `http://${door.address}`;
  await writeFile(join(folder, "package.json"), '{"type":"module"}');
  await run("npm", "install", "@hey-api/openapi-ts@0.99.0", "typescript@5.9.3");
  await run("npx", "openapi-ts", "--input", `${site}/openapi.json`, "--output", "generated");
  await writeFile(
    join(folder, "login.ts"),
    `import { client } from "./generated/client.gen";
    import { usersLogin, usersMe } from "./generated";
    client.setConfig({ baseUrl: "${site}" });
    const problem: string | undefined = (await usersMe()).error?.problem;
    client.setConfig({ auth: (await usersLogin()).data });
    console.log(problem, (await usersMe()).data);`,
  );
  const compiler = "--strict --noEmit --target es2022 --module preserve".split(" ");
  await run("npx", "tsc", ...compiler, "login.ts");
  assert.equal(await run(process.execPath, "login.ts"), "unauthenticated ada\n");
});

test("schemathesis finds no difference between the document and the gateway", {
  skip: without("python"),
  timeout: 600_000,
}, async () => {
  await run("python3", "-m", "venv", "venv");
  await run("venv/bin/pip", "install", "--quiet", "schemathesis==4.32.5");
  const { security } = await (await fetchDocument()).json();
  assert.deepEqual(security, [{ apiKey: [] }, { bearer: [] }]);
  await writeFile(join(folder, "hooks.py"), HOOKS);
  await writeFile(join(folder, "schemathesis.toml"), 'hooks = "hooks"\n');
  const output = await run(
    "venv/bin/schemathesis",
    ...["run", `${url}/openapi.json`, "--header", `x-api-key: ${KEY}`, "--seed=29", "--max-examples=50"],
    ...["--phases=examples,coverage,fuzzing", "--no-color"],
    // It cannot read `prefixItems` in a response.
    "--exclude-path=/echo/tuples",
  );
  assert.match(output, /Tested: 35\b/);
});
