// test: once
// test: heavy
import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { spawnOn } from "../../../support/processes.ts";
import { without } from "../../../../tools/programs.ts";
import { hasCommit, LAST_RELEASE } from "../../../../tools/releases.ts";

const skip = without("git") || !hasCommit(LAST_RELEASE) && "git lacks the last release";

test("programs that use or implement a type of the last release still compile", { skip }, async () => {
  await using tool = spawnOn("node", "tests/releases/api/types/main.ts");
  assert.equal(await tool.exited, 0, tool.stdout + tool.stderr);
});

/** In each source, `«a→b»` is `a` in the release and `b` now. A break has a part of the expected message. */
const CHANGES = {
  // Breaks that assignability alone does not show.
  Flows: [
    "export type Flows<T> = { [K in keyof T]: (id: string«→, options?: { account?: string }») => T[K] };",
    /'name' is no longer assignable to .* map/,
  ],
  Query: [
    `type Fields<T> = { [K in keyof T]?: T[K] };
     export interface Query<T> { where?: Fields<T>«→ | Fields<T> & { has?: string }» }`,
    /'where' is now a union/,
  ],
  // Breaks of callers.
  Request: [
    `declare class Catalog { #private; records: string[]; close(): void }
     export interface Request { catalog: «Catalog→Pick<Catalog, "records">» }
     export declare function serve(handler: (request: Request) => void): void;`,
    /'catalog' are incompatible/,
  ],
  parse: ["export declare function parse(text: string«| number→»): void;", /'number' is not assignable/],
  Sender: [
    `export interface Sender { send<T>(to: string«| URL→», body: T): void; end(): void; end(code: number): void }`,
    /'URL' is not assignable/,
  ],
  Status: [
    `export type Status = "up"«→ | "down"»; export declare function status(): Status;`,
    /'"down"' is not assignable/,
  ],
  "class Lease": [
    `declare class Lease { #private; id: string«→ | undefined» } export declare function lease(): Lease;`,
    /'id' are incompatible/,
  ],
  Box: ["export interface Box<T«→ extends string»> { value: T }", /does not satisfy the constraint 'string'/],
  Filter: [
    "export interface Filter<T> { by: { [K in keyof T]?: «T[K]→K extends symbol ? never : T[K]» } }",
    /'by' are incompatible/,
  ],
  gone: ["«export declare const gone: 1;→»", /no longer exported/],
  // Breaks of implementations. `Store` only leads to one.
  Driver: [
    "export interface Driver { get(): void; «→watch(): void» } export interface Store { driver: Driver }",
    /'watch' is missing/,
  ],
  open: [
    "interface Settings { url«?→»: string } export declare function open(settings: Settings): void;",
    /'url' are incompatible/,
  ],
  Reply: ["export «interface→declare class» Reply { «→#private;» status: number }", /'#private' is missing/],
  // No breaks.
  added: ["«→export interface Added { a: string }»"],
  Options: [
    `export interface Options { wait?: number«→ | string»; «→edition?: 2027» }
     export declare function start(options: Options): void;`,
  ],
  Headers: [
    `export declare class Headers { #private; protected size: number; with(more: Headers): Headers; «→has(): boolean» }
     export interface Call { headers: Headers; «→id?: string» }`,
  ],
  Marked: ["declare const MARK: unique symbol; export interface Marked { [MARK]: true; «→name?: string» }"],
  Renamed: ["interface «Old→New» { a: string } export interface Renamed { part: «Old→New» }"],
  Mesh: [
    `type Client<T> = { [K in keyof T as T[K] extends () => unknown ? K : never]: T[K] };
     export interface Mesh { client<T>(name: string): Client<T>; «→id?: string» }`,
  ],
  default: ["export default function plugin(name: string«→ | URL»): void {}"],
};

test("a break is reported with its export and its reason, and compatible changes pass", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-api-"));
  try {
    const versions = [join(folder, "before"), join(folder, "after")];
    for (const [at, version] of versions.entries()) {
      const sources = Object.values(CHANGES).map(([source]) =>
        source.replaceAll(/«(.*?)→(.*?)»/g, `$${at + 1}`)
      );
      await mkdir(version);
      for (
        const [file, text] of Object.entries({
          "package.json": '{ "type": "module", "exports": { ".": { "default": "./dist/mod.js" } } }',
          "tsconfig.build.json":
            '{ "compilerOptions": { "rootDir": ".", "declaration": true, "noCheck": true } }',
          "mod.ts": sources.join("\n"),
        })
      ) await writeFile(join(version, file), text);
    }
    await using tool = spawnOn("node", "tests/releases/api/types/main.ts", { args: versions });
    assert.equal(await tool.exited, 1);
    const reasons = Map.groupBy(tool.stdout.split(/^(?=\S)/m), (text) => text.replace(/^muon |: [^]*/g, ""));
    const breaks = Object.entries(CHANGES).filter(([, [, reason]]) => reason !== undefined);
    assert.deepEqual(
      [...reasons.keys()].sort(),
      breaks.map(([name]) => name).sort(),
      tool.stdout + tool.stderr,
    );
    for (const [name, [, reason]] of breaks) assert.match(reasons.get(name).join(""), reason);
  } finally {
    await rm(folder, { recursive: true });
  }
});
