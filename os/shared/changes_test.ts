import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { AuthWorld, bearer } from "../../tests/support/worlds/auth_world.ts";
import { auth, authChanged, type RecordedChange, routeChanged } from "../mod.ts";
import { routerDefinition } from "../router/service.ts";
import { authDefinition, serveOs } from "../services.ts";

test("each change of a rule, account, token, key or route is logged and published, with its author and no secret", async () => {
  await using world = new AuthWorld();
  const changes: RecordedChange[] = [];
  await world.serve((service) => {
    for (const topic of [authChanged, routeChanged]) {
      service.subscribe(topic, (change) => void changes.push(change), { everyNode: true });
    }
  }, { name: "audit" });
  const mesh = await world.mesh();
  const rule = {
    id: "admins",
    scope: "admin",
    service: "muon.*",
    endpoint: "*",
    access: "granted",
    priority: 0,
  } as const;
  for (const _ of [1, 2]) await mesh.use(auth).setRule(rule);
  await world.serve((service) => serveOs(service, ["auth", "router"]));
  const ada = bearer(await mesh.use(auth).issue({ id: "ada", scopes: ["admin"] }));
  const admin = mesh.client(authDefinition, ada);
  const routes = mesh.client(routerDefinition, ada);

  await admin.createRule({ id: "open", scope: "*", service: "shop" });
  await assert.rejects(admin.createRule({ id: "open", scope: "*", service: "shop" }), {
    status: "already_exists",
  });
  await admin.updateRule({ id: "open", scope: "staff" });
  await admin.deleteRule({ id: "open" });
  const first = await admin.createAccount({ id: "job", scopes: ["a"] });
  const { secret } = await admin.updateAccount({ id: "job", newSecret: true });
  const login = {
    grant_type: "client_credentials",
    client_id: "job",
    client_secret: secret,
    scope: "offline_access",
  };
  const { access_token, refresh_token } = await admin.token(login);
  for (const token of [access_token, refresh_token]) await admin.revoke({ token });
  await admin.deleteAccount({ id: "job" });
  await admin.rotateKey({});
  const route = { service: "shop", id: "canary", version: "2.0.0", when: { authorization: "s3cret" } };
  await routes.create(route);
  await routes.update({ ...route, share: 0.5 });
  await routes.delete({ service: "shop", id: "canary" });

  const expected = [
    "rule.created admins muon:process",
    ...["rule.created", "rule.updated", "rule.deleted"].map((action) => `${action} open ada`),
    ...["account.created", "account.updated", "token.revoked", "token.revoked", "account.deleted"].map((
      action,
    ) => `${action} job ada`),
    "key.rotated KEY ada",
    ...["route.created", "route.updated", "route.deleted"].map((action) => `${action} canary ada`),
  ];
  await until(async () => (await world.clock.advance(500), changes.length >= expected.length));
  const summary = ({ action, id, author }: RecordedChange) =>
    `${action} ${id.length > 40 ? "KEY" : id} ${author}`;
  assert.deepEqual(changes.map(summary).sort(), expected.toSorted());
  assert.deepEqual(world.logged(/"muon\.\w+\.changed"/).map((line) => summary(JSON.parse(line))), expected);
  const { before, after } = changes.find(({ action }) => action === "rule.updated");
  assert.deepEqual([before.scope, after.scope], ["*", "staff"]);
  const written = JSON.stringify([changes, world.lines]);
  for (const hidden of [first.secret, secret, access_token, refresh_token, "s3cret", "hash"]) {
    assert.ok(!written.includes(hidden), hidden);
  }
});
