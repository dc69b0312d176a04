/**
 * The project of `muon new shop --drizzle`, to which a test applies the steps of `examples/drizzle`.
 *
 * @module
 */

import { appendFile, mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { TEMPLATES } from "../../toolkit/cli/internal/project_template.ts";
import { ROOT } from "../../tools/runtimes.ts";
import type { Spawned, SpawnOptions } from "./processes.ts";
import { Project } from "./project.ts";

const exampleFile = (path: string): Promise<string> => readFile(join(ROOT, "examples/drizzle", path), "utf8");

const COMMANDS: Readonly<Record<string, Readonly<Record<"run" | "add", string>>>> = {
  node: { run: "npm run", add: "npm install " },
  bun: { run: "bun run", add: "bun add " },
  deno: { run: "deno task", add: "deno add npm:" },
};

/** The project, with its packages installed. */
export class ShopProject implements AsyncDisposable {
  readonly project: Project;
  readonly #runtime: string;
  readonly #folder: string;

  constructor(project: Project, runtime: string) {
    this.project = project;
    this.#runtime = runtime;
    this.#folder = join(project.parent, "shop");
  }

  /** Runs `muon new` of the built package, and installs the project. */
  static async create(runtime: string): Promise<ShopProject> {
    const project = await Project.of("greeter");
    const shop = new ShopProject(project, runtime);
    try {
      await project.link(["cbor-x"]);
      const muon = "bun app/node_modules/@muon/muon/dist/bin/muon.mjs";
      await project.sh(`${muon} new shop --drizzle --runtime ${runtime}`, { cwd: project.parent });
      await shop.sh(TEMPLATES[runtime]!.installCommand);
      return shop;
    } catch (error) {
      await shop[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Runs commands in the project's folder, and returns what they printed. */
  sh(script: string, options?: SpawnOptions): Promise<string> {
    return this.project.sh(script, { ...options, cwd: this.#folder });
  }

  /** Starts a program in the project's folder. */
  start(command: string, options?: SpawnOptions): Spawned {
    return this.project.start(command, { ...options, cwd: this.#folder });
  }

  /** Runs a script of the manifest. */
  script(line: string, options?: SpawnOptions): Promise<string> {
    return this.sh(`${COMMANDS[this.#runtime]!.run} ${line}`, options);
  }

  /** Runs the `muon` command, as the README writes it. */
  muon(line: string): Promise<string> {
    return this.sh(`${TEMPLATES[this.#runtime]!.muonCommand} ${line}`);
  }

  /** Starts the `muon` command without a wrapper, so that a signal reaches it. */
  startMuon(line: string): Spawned {
    const runner = this.#runtime === "deno" ? "deno run -A" : this.#runtime;
    const muon = this.#runtime === "deno" ? "@muon/muon" : "node_modules/@muon/muon/dist/bin/muon.mjs";
    return this.start(`${runner} ${muon} ${line}`);
  }

  /** Writes a file of the project. */
  async write(path: string, text: string): Promise<void> {
    await mkdir(dirname(join(this.#folder, path)), { recursive: true });
    await writeFile(join(this.#folder, path), text);
  }

  /** Copies files of the example into the project. */
  async copyFromExample(...paths: readonly string[]): Promise<void> {
    for (const path of paths) await this.write(path, await exampleFile(path));
  }

  /** Follows the section on a second table, but does not generate the migration yet. */
  async addInvoices(): Promise<void> {
    await appendFile(join(this.#folder, "schema.ts"), await exampleFile("invoices.ts"));
    await this.copyFromExample("src/billing.ts", "src/billing.test.ts");
    const main = await readFile(join(this.#folder, "main.ts"), "utf8");
    const listed = main.replace("services = [Customers]", "services = [Customers, Billing]");
    await this.write("main.ts", `import { Billing } from "./src/billing.ts";\n${listed}`);
  }

  /** Follows the section on tenants. */
  async addTenants(): Promise<void> {
    await this.script(`generate ${this.#runtime === "node" ? "-- " : ""}--custom --name tenants`);
    await this.write("migrations/0003_tenants.sql", await exampleFile("tenants.sql"));
    await this.copyFromExample("src/portal.ts");
    await this.sh(`${COMMANDS[this.#runtime]!.add}jose`);
  }

  /** Checks the types of all files. */
  checkTypes(): Promise<string> {
    return this.sh(
      this.#runtime === "deno" ? "deno check" : `"${join(ROOT, "node_modules", ".bin", "tsc")}" -p .`,
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.project[Symbol.asyncDispose]();
  }
}
