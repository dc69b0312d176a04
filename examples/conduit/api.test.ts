// The REST API of all services, in this process. With CONDUIT_URL, the tests call a running site instead.
import assert from "node:assert/strict";
import process from "node:process";
import { after, before, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { Articles } from "@conduit/articles";
import { Comments } from "@conduit/comments";
import { web } from "@conduit/gateway/api";
import { Notifications } from "@conduit/notifications";
import { options } from "@conduit/shared";
import { Users } from "@conduit/users";
import { createService } from "@muon/muon";
import { inMemory } from "@muon/muon/testing";

const PASSWORD = "a pot of oolong";

const memory = inMemory({ isolated: true });
const settings = { ...memory.settings, ...options.settings };
const service = createService({ ...memory, settings, web, publicAddress: "127.0.0.1:0", logLevel: "error" })
  .handle(Users)
  .handle(Articles)
  .handle(Comments)
  .handle(Notifications);

let url = process.env.CONDUIT_URL;
before(async () => {
  if (url !== undefined) return;
  await service.start();
  url = `http://${service.publicAddress}`;
});
after(() => service.stop());

/** Sends a request such as `GET /api/tags`. Returns the status together with the fields of the body. */
async function send(route: string, { token, body }: { token?: string; body?: object } = {}) {
  const [method, path] = route.split(" ");
  const headers = new Headers({ "content-type": "application/json" });
  if (token !== undefined) headers.set("authorization", `Token ${token}`);
  const response = await fetch(url + path, { method, headers, body: JSON.stringify(body) });
  return { status: response.status, ...JSON.parse(await response.text() || "{}") };
}

async function signUp() {
  const username = crypto.randomUUID();
  const email = `${username}@example.com`;
  const { user } = await send("POST /api/users", { body: { user: { username, email, password: PASSWORD } } });
  return {
    username,
    email,
    send: (route: string, body?: object) => send(route, { token: user.token, body }),
  };
}

/** Returns the path of the new article. */
async function publish(author: Awaited<ReturnType<typeof signUp>>, fields: object = {}): Promise<string> {
  const draft = { title: "Tea", description: "How to brew", body: "Boil water", ...fields };
  const { article } = await author.send("POST /api/articles", { article: draft });
  return `/api/articles/${article.slug}`;
}

function titlesOf({ articles }: { articles: { title: string }[] }): string[] {
  return articles.map((article) => article.title);
}

test("a new password replaces the old password", async () => {
  const ada = await signUp();
  const login = (password: string) =>
    send("POST /api/users/login", { body: { user: { email: ada.email, password } } });
  await ada.send("PUT /api/user", { user: { password: "a cup of sencha" } });

  assert.deepEqual(await login(PASSWORD), { status: 401, errors: { credentials: ["invalid"] } });
  const { token } = (await login("a cup of sencha")).user;
  const { user } = await send("GET /api/user", { token });
  assert.deepEqual(user, { username: ada.username, email: ada.email, bio: null, image: null, token });
});

test("an error names its field", async () => {
  const ada = await signUp();
  const bob = await signUp();

  const taken = await bob.send("PUT /api/user", { user: { email: ada.email } });
  assert.deepEqual(taken, { status: 409, errors: { email: ["has already been taken"] } });
  const wrong = await bob.send("PUT /api/user", { user: { email: "bob", password: "tea" } });
  assert.deepEqual(wrong, { status: 422, errors: { email: ["is invalid"], password: ["is too short"] } });
  assert.deepEqual(await send("GET /api/articles/%00"), { status: 422, errors: { slug: ["is invalid"] } });
  assert.deepEqual(await send("GET /api/notifications"), { status: 401, errors: { token: ["is missing"] } });
  const forged = await send("GET /api/notifications", { token: "forged" });
  assert.equal(forged.status, 401);
  assert.notEqual(forged.errors.token[0], "is missing");
});

test("readers find articles by tag, by page and in their feed", async () => {
  const ada = await signUp();
  const bob = await signUp();
  await publish(ada, { title: "Sencha", tagList: ["green"] });
  await delay(2); // Articles are sorted by the millisecond of their creation.
  await publish(ada, { title: "Assam", tagList: ["black"] });

  const byAda = `GET /api/articles?author=${ada.username}`;
  assert.deepEqual(titlesOf(await send(`${byAda}&tag=black`)), ["Assam"]);
  assert.deepEqual(titlesOf(await send(`${byAda}&offset=1`)), ["Sencha"]);
  assert.deepEqual(titlesOf(await send(`${byAda}-unknown`)), []);
  assert.ok((await send("GET /api/tags")).tags.includes("green"));

  assert.deepEqual(titlesOf(await bob.send("GET /api/articles/feed")), []);
  await bob.send(`POST /api/profiles/${ada.username}/follow`);
  const feed = await bob.send("GET /api/articles/feed");
  assert.deepEqual(titlesOf(feed), ["Assam", "Sencha"]);
  assert.equal(feed.articles[0].author.following, true);
});

test("favorites that arrive together count once for each reader", async () => {
  const ada = await signUp();
  const bob = await signUp();
  const path = await publish(ada);
  await Promise.all([ada, bob, ada, bob].map((reader) => reader.send(`POST ${path}/favorite`)));
  assert.equal((await send(`GET ${path}`)).article.favoritesCount, 2);

  await ada.send(`DELETE ${path}/favorite`);
  assert.deepEqual(titlesOf(await send(`GET /api/articles?favorited=${ada.username}`)), []);
  assert.deepEqual(titlesOf(await send(`GET /api/articles?favorited=${bob.username}`)), ["Tea"]);
});

test("only their authors change articles and delete comments", async () => {
  const ada = await signUp();
  const bob = await signUp();
  const path = await publish(ada);
  const { comment } = await bob.send(`POST ${path}/comments`, { comment: { body: "With milk?" } });

  assert.equal((await bob.send(`PUT ${path}`, { article: { title: "Coffee" } })).status, 403);
  assert.equal((await ada.send(`DELETE ${path}/comments/${comment.id}`)).status, 403);
  assert.deepEqual((await send(`GET ${path}/comments`)).comments, [comment]);
  await bob.send(`DELETE ${path}/comments/${comment.id}`);
  assert.deepEqual((await send(`GET ${path}/comments`)).comments, []);
  await ada.send(`DELETE ${path}`);
  assert.deepEqual(await send(`GET ${path}/comments`), { status: 404, errors: { article: ["not found"] } });
});

test("an author is told about a comment", { timeout: 30_000 }, async ({ signal }) => {
  const ada = await signUp();
  const path = await publish(ada);
  await ada.send(`POST ${path}/comments`, { comment: { body: "Without milk" } });

  const newestNote = async () => (await ada.send("GET /api/notifications"))[0];
  while (await newestNote() === undefined) await delay(20, undefined, { signal });
  assert.match((await newestNote()).text, /^A new comment on tea-/);
});

test("the site does not serve the methods that are for other services", async () => {
  assert.equal((await send("POST /users/profiles", { body: [] })).status, 404);
});
