/** The recipes of examples/nest/README.md, with a real NestJS application and the packed package. */
// test: once
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { rawRequest } from "../support/raw_http.ts";
import { filesOf, projectWith, writeFiles } from "./toolchain.ts";

const guide = await filesOf("../../examples/nest/README.md");

const USERS_SERVICE =
  `import { ConflictException, HttpException, Injectable, NotFoundException } from "@nestjs/common";
import { HTTPException } from "hono/http-exception";

@Injectable()
export class UsersService {
  readonly users = new Map([["1", { id: "1", name: "Ada" }]]);

  findOne(id: string) {
    const [, library, code] = /^(nest|hono)(\\d+)$/.exec(id) ?? [];
    if (library === "nest") throw new HttpException("from the provider", Number(code));
    if (library === "hono") throw new HTTPException(Number(code) as 400, { message: "from the provider" });
    const user = this.users.get(id);
    if (user === undefined) throw new NotFoundException("no such user");
    return user;
  }

  async create(user: { id: string; name: string }) {
    if (this.users.has(user.id)) throw new ConflictException("taken");
    this.users.set(user.id, user);
    return user;
  }

  onModuleDestroy() {
    console.log("Nest has closed");
  }
}`;

const APP_MODULE = `import {
  All, Body, Controller, Delete, Get, Module, Param, Post, Redirect, Req, Res, UploadedFile, UseInterceptors,
} from "@nestjs/common";
import { FileInterceptor } from "@nestjs/platform-express";
import type { Request, Response } from "express";
import { UsersService } from "./users.service.js";

@Controller()
class AppController {
  constructor(private readonly service: UsersService) {}

  @Get("users") list() { return [...this.service.users.keys()]; }
  @Get("users/:id") get() { return "not moved"; }
  @Delete("users/:id") remove(@Param("id") id: string) { return this.service.findOne(id); }
  @Get("old") @Redirect("/users", 302) old() {}

  @All("echo")
  echo(@Req() { method, query, ip, hostname }: Request, @Body() body: unknown, @Res() response: Response) {
    response.cookie("a", "1").cookie("b", "2").json({ method, query, ip, hostname, body });
  }

  @Post("files") @UseInterceptors(FileInterceptor("file"))
  upload(@UploadedFile() file: { size: number }) { return { size: file.size }; }
}

@Module({ controllers: [AppController], providers: [UsersService] })
export class AppModule {}`;

const STREAM = `
  @Method({ output: User, http: "GET /users/all" })
  async *all() {
    for (const id of ["1", "unknown"]) yield this.users.findOne(id);
  }
}`;

const project = await projectWith([
  ...["common", "core", "platform-express"].map((name) => `@nestjs/${name}@12.9.0`),
  "reflect-metadata@0.2",
  "rxjs@7",
  "@types/express@5",
  "@hono/node-server@2.2.0",
  "hono@5",
  "typescript@7",
]);
after(() => project[Symbol.asyncDispose]());
await writeFiles(project, {
  ...Object.fromEntries(Object.entries(guide).filter(([path]) => path.startsWith("src/"))),
  "src/users.ts": guide["src/users.ts"].replace(/^}$/m, STREAM),
  "src/users.service.ts": USERS_SERVICE,
  "src/app.module.ts": APP_MODULE,
  "tsconfig.json": JSON.stringify({
    include: ["src"],
    compilerOptions: {
      module: "nodenext",
      target: "es2023",
      types: ["node"],
      strict: true,
      skipLibCheck: true,
      experimentalDecorators: true,
      emitDecoratorMetadata: true,
      rootDir: "src",
      outDir: "dist",
    },
  }),
});
await project.sh("node node_modules/typescript/bin/tsc");

const JSON_TYPE = { "content-type": "application/json" };

for (const recipe of ["inside", "front"]) {
  test(`${recipe}: muon serves the moved routes, and Nest all others`, async () => {
    const [port] = await freePorts();
    const address = `127.0.0.1:${port}`;
    const flags = recipe === "front" ? `--public_address ${address}` : "";
    await using program = project.start(`node dist/${recipe}.js ${flags}`, {
      env: { PORT: `${port}`, HOST: "127.0.0.1", MUON_REGISTRY: "memory" },
    });
    const url = `http://${address}`;
    await until(() => fetch(`${url}/users/1`).then(({ ok }) => ok, () => false))
      .catch(() => assert.fail(program.stdout + program.stderr));
    async function send(line, body?, headers = {}) {
      const [method, path] = line.split(" ");
      const init = { method, headers: { ...JSON_TYPE, ...headers }, body: body && JSON.stringify(body) };
      const response = await fetch(url + path, init);
      return [response.status, await response.json()];
    }

    // Both sides share one provider, and one path.
    const grace = { id: "2", name: "Grace" };
    assert.deepEqual([await send("POST /users", grace), await send("GET /users/2")], [[201, grace], [
      200,
      grace,
    ]]);
    assert.deepEqual([await send("GET /users"), await send("DELETE /users/2")], [[200, ["1", "2"]], [
      200,
      grace,
    ]]);
    const foreign = { origin: "https://other.example" };
    assert.equal((await send("POST /users", grace, foreign))[0], 403);

    assert.deepEqual(await send("GET /users/9"), [404, { statusCode: 404, message: "no such user" }]);
    assert.deepEqual(await send("POST /users", grace), [409, { statusCode: 409, message: "taken" }]);
    const kept = [400, 401, 403, 404, 409, 429, 501, 503].map((code) => [code, code]);
    for (const library of ["nest", "hono"]) {
      for (const [code, expected] of [...kept, [422, 400], [418, 400], [502, 500]]) {
        const [status, { message }] = await send(`GET /users/${library}${code}`);
        assert.deepEqual(
          [status, message === "from the provider"],
          [expected, expected !== 500],
          library + code,
        );
      }
    }
    const events = await fetch(`${url}/users/all`, { headers: { accept: "text/event-stream" } });
    assert.match(await events.text(), /"Ada".*event: error.*"not_found"/s);

    // Nest's own routes get their requests as before.
    const echo = {
      method: "PUT",
      query: { a: "b c" },
      ip: "127.0.0.1",
      hostname: "shop.example",
      body: grace,
    };
    const headers = { ...JSON_TYPE, ...foreign, host: "shop.example", "x-forwarded-for": "192.0.2.1" };
    const echoed = await rawRequest(address, "PUT /echo?a=b%20c", { headers, body: JSON.stringify(grace) });
    assert.deepEqual(JSON.parse(echoed.bytes.toString()), echo);
    assert.deepEqual(echoed.headers.getSetCookie(), ["a=1; Path=/", "b=2; Path=/"]);
    const preflight = { ...foreign, "access-control-request-method": "PUT" };
    assert.equal((await send("OPTIONS /echo", undefined, preflight))[1].method, "OPTIONS");
    const form = new FormData();
    form.set("file", new File([new Uint8Array(6_000_000)], "large.bin"));
    assert.deepEqual(await (await fetch(`${url}/files`, { method: "POST", body: form })).json(), {
      size: 6_000_000,
    });
    const moved = await rawRequest(address, "GET /old");
    assert.deepEqual([moved.status, moved.headers.get("location")], [302, "/users"]);
    assert.equal((await send("DELETE /users/9"))[1].error, "Not Found");
    assert.equal((await send("GET /nothing"))[1].message, "Cannot GET /nothing");

    assert.equal(await program.stop(), 0);
    assert.match(program.stdout, /Nest has closed/);
  });
}
