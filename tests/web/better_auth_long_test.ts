/** The guide's recipe for better-auth, with the real library and the built package. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "../../web/client/mod.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { blockWith, Project } from "../support/project.ts";

const AUTH = `
import { betterAuth } from "better-auth";
import { memoryAdapter } from "better-auth/adapters/memory";

export const auth = betterAuth({
  database: memoryAdapter({ user: [], session: [], account: [], verification: [] }),
  secret: crypto.randomUUID(),
  emailAndPassword: { enabled: true },
  telemetry: { enabled: false },
});
`;

const MAIN = `
import { type Context, Method, run, Service } from "@muon/muon";
import * as z from "zod";
import web from "./web.ts";

@Service("notes")
class Notes {
  @Method({ output: z.string().optional(), http: "GET /notes/mine" })
  owner(_: void, ctx: Context) {
    return ctx.metadata.get("user");
  }

  @Method({ output: z.string().optional(), http: "GET /visitor" })
  visitor(_: void, ctx: Context) {
    return ctx.metadata.get("user") ?? "nobody";
  }
}

await run(Notes, { web });
`;

const ADA = { name: "Ada", email: "ada@example.com", password: "correct horse" };

async function signInAndOut(url: string): Promise<void> {
  const post = async (action: string, body: object, cookie = "") => {
    const headers = { "content-type": "application/json", origin: url, cookie };
    const response = await fetch(`${url}/api/auth/${action}`, {
      method: "POST",
      headers,
      body: JSON.stringify(body),
    });
    const cookies = response.headers.getSetCookie().map((line) => line.split(";")[0]);
    return { status: response.status, cookie: cookies.join("; "), user: (await response.json()).user };
  };
  const ownerFor = async (cookie: string) => {
    const response = await fetch(`${url}/notes/mine`, { headers: { cookie, user: "bob" } });
    const notes = createClient("notes", {
      routes: true,
      url,
      fetch: (request) => fetch(request, { headers: [...request.headers, ["cookie", cookie]] }),
    });
    return {
      rest: response.ok ? await response.json() : response.status,
      typed: await notes.owner().catch((error) => `${error.status}: ${error.detail}`),
    };
  };
  const refused = { rest: 401, typed: "unauthenticated: Please sign in" };

  assert.deepEqual(await ownerFor(""), refused);
  assert.equal(await (await fetch(`${url}/visitor`, { headers: { user: "bob" } })).json(), "nobody");
  const { user } = await post("sign-up/email", ADA);
  assert.equal((await post("sign-in/email", { ...ADA, password: "wrong horse" })).status, 401);
  const { cookie } = await post("sign-in/email", ADA);
  assert.deepEqual(await ownerFor(cookie), { rest: user.id, typed: user.id });
  assert.match((await post("sign-out", {}, cookie)).cookie, /session_token=;.*session_data=/);
  assert.deepEqual(await ownerFor(cookie), refused);
}

test(
  "a user of better-auth signs up, in and out, at a public port and at muon api",
  { timeout: 300_000 },
  async () => {
    await using project = await Project.of("greeter");
    await project.sh("bun add better-auth@1.7 zod");
    await project.link(["typescript", "@types/node"]);
    await project.write("auth.ts", AUTH);
    await project.write("main.ts", MAIN);
    await project.write("web.ts", await blockWith("docs/guides/web_application.md", "auth.handler"));
    await project.write("tsconfig.json", await blockWith("docs/guides/install.md", "// tsconfig.json"));
    await project.write("site.json", '{ "extends": "./tsconfig.json", "include": ["main.ts"] }');
    await project.sh("node node_modules/typescript/bin/tsc -p site.json --skipLibCheck");

    await using stack = new AsyncDisposableStack();
    const muon = "node node_modules/@muon/muon/dist/bin/muon.mjs";
    for (const command of ["bun main.ts --public_address", `${muon} api --api_web web.ts --api_address`]) {
      const [port] = await freePorts();
      const env = { BETTER_AUTH_URL: `http://127.0.0.1:${port}`, BETTER_AUTH_TELEMETRY: "0" };
      await stack.use(project.start(`${command} 127.0.0.1:${port}`, { env })).ready(
        /muon: notes|muon api on/,
      );
      await signInAndOut(env.BETTER_AUTH_URL);
    }
  },
);
