/** The real grpcurl against muon, and the guide docs/guides/grpc.md in a new project. Building grpcurl takes minutes. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { freePort } from "../../bench/peers/peer.ts";
import { createService, MuonError, SILENT } from "../../mod.ts";
import { without } from "../../tools/programs.ts";
import { binaryOf, currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { Ledger } from "../fixtures/ledger.ts";
import { MirrorService } from "../fixtures/proto/fields_muon.ts";
import { CartService } from "../fixtures/proto/shop_muon.ts";
import { ProtoShop } from "../fixtures/proto_shop.ts";
import { spawnOn } from "../support/processes.ts";
import { builtPackage } from "../support/package.ts";
import { blockWith } from "../support/project.ts";
import { blocksOf } from "../support/snippets.ts";
import { buildGo } from "./go.ts";

const exec = promisify(execFile);

const STANDARD_DETAILS = {
  ErrorInfo: { reason: "SOLD_OUT", domain: "acme", metadata: { item: "7" } },
  RetryInfo: { retryDelay: "1.500s" },
  DebugInfo: { stackEntries: ["a", "b"], detail: "c" },
  QuotaFailure: { violations: [{ subject: "a", description: "b" }] },
  PreconditionFailure: { violations: [{ type: "a", subject: "b", description: "c" }] },
  BadRequest: { fieldViolations: [{ field: "a", description: "b" }] },
  RequestInfo: { requestId: "a", servingData: "b" },
  ResourceInfo: { resourceType: "a", resourceName: "b", owner: "c", description: "d" },
  Help: { links: [{ description: "a", url: "b" }] },
  LocalizedMessage: { locale: "de", message: "Nicht da" },
};

describe("grpcurl", { skip: without("go") }, () => {
  const service = createService({ registry: "memory", log: SILENT })
    .handle(ProtoShop).handle(Ledger).handle(MirrorService, { reflect: (fields) => fields });
  let binary: string;
  let folder: string;

  before(async () => {
    binary = buildGo("tests/interop/grpcurl", "github.com/fullstorydev/grpcurl/cmd/grpcurl");
    folder = await mkdtemp(join(tmpdir(), "muon-grpcurl-"));
    await service.start();
  });
  after(async () => {
    await service.stop();
    await rm(folder, { recursive: true, force: true });
  });

  const grpcurl = async (flags: readonly string[], ...words: string[]) =>
    (await exec(binary, ["-plaintext", ...flags, service.address!, ...words])).stdout;

  async function call(
    method: string,
    inputs: readonly unknown[],
    flags: readonly string[] = [],
  ): Promise<unknown> {
    const printed = await grpcurl(
      [...flags, "-d", inputs.map((one) => JSON.stringify(one)).join(" ")],
      method,
    );
    return JSON.parse(`[${printed.replaceAll("\n{", ",{")}]`);
  }

  test("grpcurl describes every service", async () => {
    const described = await grpcurl([], "describe");
    assert.equal(described.match(/ is a service:/g)?.length, 6);
    assert.match(described, /rpc Haggle \( stream \.acme\.shop\.v1\.Offer \)/);
    assert.match(
      await grpcurl([], "describe", "acme.user_ledger.BookRequest"),
      /map<string, double> tax_rates/,
    );
    await assert.rejects(grpcurl([], "describe", "acme.Missing"), /Symbol not found/);
  });

  test("grpcurl makes all four kinds of calls, and shows errors", async () => {
    const shop = (method: string, ...inputs: unknown[]) => call(`acme.shop.v1.Shop/${method}`, inputs);
    assert.deepEqual(await shop("GetItem", { id: 5 }), [{ id: "5", name: "thing", euros: 1.5 }]);
    assert.deepEqual(await shop("Watch", { id: 5 }), [{ id: "5" }, { id: "6" }]);
    assert.deepEqual(await shop("Upload", {}, {}), [{ count: 2 }]);
    assert.deepEqual(await shop("Haggle", { euros: 4 }, { euros: 2 }), [{ euros: 2 }, { euros: 1 }]);
    await assert.rejects(shop("GetItem", { id: 404 }), /Code: NotFound\s+Message: no such item/);
  });

  test("grpcurl calls a service whose file has no package", async () => {
    const fields = { oneSint64: "-5", manyLevel: ["LEVEL_LOW"], byBool: { true: "1" }, chosenString: "" };
    assert.deepEqual(await call("Mirror/Reflect", [fields]), [fields]);
  });

  test("grpcurl calls a zod service by reflection, with the file of muon proto, and with its own export", async () => {
    const exported = join(folder, "exported");
    await grpcurl(["-proto-out-dir", exported], "describe", "acme.user_ledger.UserLedger");
    const entry = { id: "7", count: 2, "2nd-note": "a", taxRates: { de: 0.19 }, account: { name: "a" } };
    const printed = ["-import-path", join(ROOT, "tests", "fixtures"), "-proto", "ledger.proto"];
    for (const flags of [[], printed, ["-import-path", exported, "-proto", "muon/acme.user_ledger.proto"]]) {
      const ledger = (method: string, input: unknown) =>
        call(`acme.user_ledger.UserLedger/${method}`, [input], flags);
      assert.deepEqual(await ledger("Book", entry), [entry]);
      assert.deepEqual(await ledger("Count", { value: 2 }), [{ value: "1" }, { value: "2" }]);
    }
  });

  test("grpc-go's health client, which Kubernetes' probe uses, gets the status", async () => {
    const probe = buildGo("tests/interop/grpcurl");
    for (const name of ["", "acme.shop.v1.Shop", "readiness", "liveness"]) {
      assert.equal((await exec(probe, [service.address!, name])).stdout, "SERVING\n");
    }
    await assert.rejects(exec(probe, [service.address!, "other"]), /code = NotFound/);
  });

  test("grpc-go and grpcurl parse the details of an error", async () => {
    const details = [
      { type: "acme.shop.v1.Offer", value: { euros: 2 } },
      { type: "acme.shop.v1.Offer", value: { day: [1, null] } },
      ...Object.entries(STANDARD_DETAILS).map(([name, value]) => ({ type: `google.rpc.${name}`, value })),
    ];
    const getItem = () => Promise.reject(new MuonError("not_found", "no such item", { details }));
    await using cart = createService({ registry: "memory", log: SILENT }).handle(CartService, { getItem });
    await cart.start();
    const method = "acme.shop.v1.CartService/GetItem";
    const { stdout } = await exec(buildGo("tests/interop/grpcurl"), [cart.address!, "", `/${method}`]);
    const [, misfit, ...standard] = stdout.trim().split("\n");
    assert.deepEqual(JSON.parse(misfit), details[1]);
    assert.deepEqual(standard.map((line) => JSON.parse(line)), Object.values(STANDARD_DETAILS));
    const { stderr } = await exec(binary, ["-plaintext", cart.address!, method]).catch((error) => error);
    assert.match(stderr, /acme\.shop\.v1\.Offer",\s+"euros": 2/);
    assert.doesNotMatch(stderr, /Error parsing/);
  });

  test("the guide leads to the output that it shows", async () => {
    const [cwd, bin] = [join(folder, "app"), join(folder, "bin")];
    for (const path of [cwd, bin]) await mkdir(path);
    await symlink(binary, join(bin, "grpcurl"));
    await symlink(binaryOf("node"), join(bin, "node"));
    await symlink(binaryOf("deno"), join(bin, "deno"));

    const env = {
      PATH: [bin, ...process.env.PATH!.split(delimiter).filter((path) => !path.startsWith(ROOT))].join(
        delimiter,
      ),
      MUON_REGISTRY_ADDRESS: join(folder, "registry"),
      TSX_TSCONFIG_PATH: join(cwd, "tsconfig.json"),
    };
    const shell = (command: string) =>
      exec("sh", ["-c", command], { cwd, env: { ...process.env, ...env } })
        .then(({ stdout }) => stdout, ({ stdout, stderr }) => assert.fail(`${command}\n${stdout}${stderr}`));
    let page = await readFile(join(ROOT, "docs/guides/grpc.md"), "utf8");
    for (const port of ["50051", "50052"]) page = page.replaceAll(port, String(await freePort()));

    await writeFile(join(cwd, "package.json"), `{ "type": "module" }`);
    await writeFile(
      join(cwd, "tsconfig.json"),
      await blockWith("docs/guides/install.md", "// tsconfig.json"),
    );
    await shell(`npm install "${(await builtPackage()).tarball}" zod typescript @types/node tsx`);

    await using servers = new AsyncDisposableStack();
    const runLine = async (line: string) => {
      // The services run on the runtime of this test.
      const [script, ...args] = /^deno run -A (.*) &$/.exec(line)?.[1]?.split(" ") ?? [];
      if (script === undefined) await shell(line);
      else {await servers.use(spawnOn(currentRuntime(), join(cwd, script), { args, cwd, env })).ready(
          /muon: /,
        );}
    };
    let compared = 0;
    for (const { language, code, path } of blocksOf(page)) {
      if (path !== undefined) {
        await mkdir(dirname(join(cwd, path)), { recursive: true });
        await writeFile(join(cwd, path), code);
      }
      for (const line of language === "sh" ? code.trim().split("\n") : []) await runLine(line);
      for (const step of language === "console" ? code.split(/^\$ /m).slice(1) : []) {
        const [command = "", ...output] = step.split("\n");
        assert.equal(await shell(command), output.join("\n"));
        compared++;
      }
    }
    assert.ok(compared >= 10);
    // Also checks the declarations that the plugin wrote.
    await shell("npx tsc");
  });
});
