import assert from "node:assert/strict";
import { test } from "node:test";
import { RouteTable } from "../rest/route_table.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import { createExposedMethod, Routes } from "./routes.ts";

const VERBS = ["GET", "POST"];
const PATHS = ["/", ...["/a", "/b", "/7"].flatMap((first) => ["", "/a", "/7"].map((rest) => first + rest))];

/** Returns the records of running and of absent services, with so few paths that many routes conflict. */
function randomServices(random) {
  const pick = (...choices) => choices[Math.floor(random.next() * choices.length)];
  const path = () => pick("/a", "/b", "/:id", "/:key") + pick("", "/a", "/:part", "/:id");
  const services = { records: [], away: [] };
  for (const name of ["orders", "stock", "users", "mail"]) {
    const list = pick(services.records, services.records, services.away, []);
    for (const version of pick(["1"], ["1", "2"], ["1", "2", "3"])) {
      const endpoints = ["get", "put", "list"].map((member) => ({
        name: `Handler.${member}`,
        request: null,
        response: null,
        metadata: { member, http: `${pick(...VERBS)} ${pick("/", path(), path(), path())}` },
      }));
      list.push({ name, version, metadata: {}, endpoints, nodes: [] });
    }
  }
  return services;
}

/** The reference, which compares each route with all earlier routes. */
function comparePairs(methods, { before, away }) {
  const shape = ({ path }) => path.replaceAll(/:\w+/g, ":");
  const same = (a, b) => a.route.method === b.route.method && shape(a.route) === shape(b.route);
  const had = ({ service, endpoint, route }) => {
    const holder = before?.match(route.method, route.path)?.target;
    return holder?.service === service && holder.endpoint === endpoint;
  };
  const routed = methods.filter(({ route }) => route).sort((a, b) => Number(had(b)) - Number(had(a)));
  const conflicts = routed.flatMap((second, at) => {
    const first = routed.slice(0, at).find((other) => same(other, second));
    return first ? [{ http: second.method.metadata.http, first, second }] : [];
  });
  const earlier = methods.flatMap(({ versions }) => versions.toReversed().slice(1));
  const absent = away.flatMap((record) =>
    record.endpoints.map((method) => createExposedMethod(record, method))
  );
  for (const target of [...earlier, ...absent]) {
    if (target.route && !routed.some((other) => same(other, target))) routed.push(target);
  }
  return { conflicts, table: new RouteTable(routed.map((target) => ({ route: target.route, target }))) };
}

const nameOf = ({ service, endpoint, record }) => `${service} ${record.version} ${endpoint}`;
const conflictsOf = ({ conflicts }) =>
  conflicts.map(({ http, first, second }) => [http, nameOf(first), nameOf(second)]);
const matchesOf = (table) =>
  VERBS.flatMap((verb) => PATHS.map((path) => table.match(verb, path)))
    .map((match) => match && [nameOf(match.target), match.parameters]);

test("conflicts and served routes are those of a comparison of all pairs, while the services change", () => {
  let before;
  let conflicts = 0;
  for (let seed = 0; seed < 500; seed++) {
    const { records, away } = randomServices(seeded(seed));
    const routes = new Routes({ records }, { exposure: { allows: () => true }, before, away });
    const expected = comparePairs(routes.methods, { before, away });
    assert.deepEqual(conflictsOf(routes), conflictsOf(expected), `seed ${seed}`);
    assert.deepEqual(matchesOf(routes), matchesOf(expected.table), `seed ${seed}`);
    conflicts += routes.conflicts.length;
    before = routes;
  }
  assert.ok(conflicts > 200, `only ${conflicts} conflicts`);
});
