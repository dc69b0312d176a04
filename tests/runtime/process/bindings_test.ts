/** `bind`, `replace` and `declared`, in each kind of handler. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { edge } from "../../../edge/mod.ts";
import {
  bind,
  type Context,
  declared,
  Method,
  type Resource,
  safe,
  Service,
  SILENT,
  Subscribe,
  type Throws,
} from "../../../mod.ts";
import { Every, type Flow, kv, once, Workflow, workflows } from "../../../os/mod.ts";
import { fakeContext, replace } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { AuthWorld, bearer } from "../../support/worlds/auth_world.ts";
import { debugAsOwner } from "../../support/owner_debug.ts";
import { elapse } from "../../support/elapse.ts";

const errors = {
  NotFound: { status: "not_found", data: z.object({ slug: z.string().transform((slug) => `/${slug}`) }) },
  Closed: { status: "failed_precondition" },
} as const;
const articles = kv("articles", z.string());

class Library {
  readonly #articles;
  readonly #people;

  constructor(
    articles: { get(slug: string): Promise<string | undefined> },
    people: { caller(): PromiseLike<string> },
  ) {
    this.#articles = articles;
    this.#people = people;
  }

  async read(slug: string) {
    const text = await this.#articles.get(slug);
    if (text === undefined) throw declared(errors, "NotFound", { slug });
    return text;
  }

  reader() {
    return this.#people.caller();
  }
}

const library = bind("library", (ctx) => new Library(ctx.use(articles), ctx.client<People>("people")));
const texts = { input: z.string(), output: z.string() };
const fakeLibrary = replace(library, { read: () => Promise.resolve("fake") });

@Service("people")
class People {
  @Method({ output: z.string() })
  caller(_: void, { metadata }: Context) {
    return `${metadata.get("authorization")} in ${metadata.get("traceparent")!.slice(3, 7)}`;
  }
}

@Service("shop", { forward: ["authorization"], uses: [library] })
class Shop {
  @Method({ ...texts, errors, interceptors: [once({ compare: () => "anyone" })] })
  read(slug: string, ctx: Context & Throws<typeof errors>) {
    return ctx.use(library).read(slug);
  }

  @Method(texts)
  undeclared(slug: string, ctx: Context) {
    return ctx.use(library).read(slug);
  }

  @Method({ output: z.string() })
  async reader(_: void, ctx: Context) {
    return await ctx.use(library).reader();
  }
}

@Service("office")
class Office {
  readonly seen: Record<string, string> = {};
  steps = 0;

  @Subscribe("wanted", { everyNode: true, input: z.string() })
  async wanted(slug: string, ctx: Context) {
    this.seen.subscriber = await ctx.use(library).read(slug);
  }

  @Every(1_000)
  async digest(_: unknown, ctx: Context) {
    this.seen.job = await ctx.use(library).read("tea");
  }

  @Workflow({ ...texts, errors })
  async print(slug: string, flow: Flow & Throws<typeof errors>) {
    return await flow.step("read", (ctx) => (this.steps++, ctx.use(library).read(slug)));
  }
}

async function serve(world: AuthWorld, uses: Resource<unknown>[] = []) {
  const office = new Office();
  const service = await world.serve((service) => service.handle(Shop).handle(People).handle(office), {
    uses,
  });
  return {
    service,
    office,
    shop: service.client<Shop>("shop"),
    run: workflows<Office>(service, "office").print("1"),
  };
}

test("the clients of a layer have the token and the trace of each call", async () => {
  await using world = new AuthWorld();
  const { shop } = await serve(world);
  const as = (letter: string) => {
    const traceparent = `00-${letter.repeat(32)}-${"1".repeat(16)}-00`;
    return shop.reader(undefined, { metadata: { ...bearer(letter).metadata, traceparent } });
  };
  assert.deepEqual(await Promise.all([as("a"), as("b")]), ["Bearer a in aaaa", "Bearer b in bbbb"]);
});

for (const [text, uses] of [["real", []], ["fake", [fakeLibrary]]] as const) {
  test(`methods, subscribers, jobs and steps get the ${text} layer`, async () => {
    await using world = new AuthWorld();
    const { service, shop, office, run } = await serve(world, [...uses]);
    await service.use(articles).set("tea", "real");
    assert.equal(await shop.read("tea"), text);
    await service.publish("wanted", "tea");
    await run.start("tea");
    await until(async () => (await elapse(world.clock, 1_000), "job" in office.seen));
    assert.deepEqual(office.seen, { subscriber: text, job: text });
    assert.equal(await run.result(), text);
  });
}

test("an error of declared is the method's own, also in a repeat, and its data is transformed once", async () => {
  await using world = new AuthWorld();
  const { shop } = await serve(world);
  for (const options of [{}, { idempotencyKey: "k" }, { idempotencyKey: "k" }]) {
    const { error } = await safe(shop.read("tea", options));
    assert.deepEqual([error?.id, error?.status, error?.type, error?.data], ["shop", "not_found", "NotFound", {
      slug: "/tea",
    }]);
  }
  await assert.rejects(async () => await shop.undeclared("tea"), {
    status: "internal",
    detail: 'The errors of Shop.Undeclared do not include "NotFound"',
  });
});

test("an error of declared fails a step without a retry, and is the result of its run", async () => {
  await using world = new AuthWorld();
  const { office, run } = await serve(world);
  await run.start("tea");
  await elapse(world.clock, 500);
  await assert.rejects(run.result(), { id: "office", type: "NotFound", data: { slug: "/tea" } });
  assert.equal(office.steps, 1);
});

test("on the edge, a layer is built from a replaced resource", async () => {
  const get = (slug: string) => Promise.resolve(slug === "tea" ? "green" : undefined);
  const site = edge(Shop, {
    public: "all",
    log: SILENT,
    settings: { kv: "memory" },
    uses: [replace(articles, { get })],
  });
  const read = async (slug: string) => {
    const init = {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(slug),
    };
    return await site.fetch(new Request("http://localhost/shop.Shop/Read", init));
  };
  assert.equal(await (await read("tea")).json(), "green");
  const missing = await read("coffee");
  assert.equal(missing.status, 404);
  assert.match(await missing.text(), /NotFound/);
});

test("no function of a replaced resource runs, and only its own service gets the fake", async () => {
  const ran: string[] = [];
  const note = (name: string) => () => (ran.push(name), []);
  const pool: Resource<object> = {
    name: "pool",
    open: note("open"),
    ready: note("ready"),
    close: note("close"),
    report: note("report"),
  };
  const fake = { [Symbol.dispose]: note("dispose") };
  await using world = new AuthWorld();
  const { service } = await serve(world, [pool, replace(pool, fake)]);
  assert.equal(service.use({ name: "orm", open: ({ use }) => use(pool), close() {} }), fake);
  const report = await debugAsOwner(world, "Debug.Resources");
  assert.deepEqual(JSON.stringify(report).match(/"pool"|"problem"/g), ['"pool"']);
  await service.stop();
  assert.deepEqual(ran, []);
  assert.notEqual((await world.mesh()).use(pool), fake);
});

test("a fake context builds a layer from its resources", async () => {
  const ctx = fakeContext({
    resources: [[articles, new Map([["tea", "green"]])]],
    client: () => ({}) as never,
  });
  assert.equal(await ctx.use(library).read("tea"), "green");
  await assert.rejects(ctx.use(library).read("coffee"), { type: "NotFound", data: { slug: "/coffee" } });
});

test("the compiler or an error names each mistake", async () => {
  await using world = new AuthWorld();
  const mesh = await world.mesh();
  assert.throws(() => mesh.use(library), /"library".*get it with ctx\.use/);
  const circle: Resource<unknown> = bind("circle", (ctx) => ctx.use(circle));
  assert.throws(() => fakeContext().use(circle), /cannot use each other: circle → circle$/);
  const a: Resource<unknown> = bind("a", (ctx) => ctx.use(b));
  const b = bind("b", (ctx) => ctx.use(a));
  const outer = bind("outer", (ctx) => ctx.use(a));
  for (const _ of [1, 2]) assert.throws(() => fakeContext().use(outer), /cannot use each other: a → b → a$/);
  // @ts-expect-error: The name is missing.
  assert.throws(() => bind(() => 1), /needs a name and a function/);
  // @ts-expect-error: A class is no resource.
  assert.throws(() => replace(Library, {}), /expected a resource/);
  // @ts-expect-error: The fake has another result.
  replace(library, { read: () => 1 });
  // @ts-expect-error: There is no such error.
  assert.throws(() => declared(errors, "Gone"), /do not include "Gone"/);
  // @ts-expect-error: The data is missing.
  assert.throws(() => declared(errors, "NotFound"), { status: "internal" });
  assert.equal(declared(errors, "Closed").status, "failed_precondition");
});
