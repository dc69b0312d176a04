import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, jsonLogger, Method, Service } from "../../mod.ts";
import { allow, allowAnyone, allowPublic, describeGuard } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";

test("the start warns of an allowPublic behind a guard of the class or the process", async () => {
  const own = (optional) => describeGuard((next) => next, { accepts: ["basic"], optional });
  const guards = [[allow("*"), true], [allowAnyone, true], [own(false), true], [own(true), false], [
    allowPublic,
    false,
  ]];
  for (const [guard, warns] of guards) {
    for (const [ofClass, interceptors] of [[[guard], []], [[], [guard]]]) {
      @Service("users", { interceptors: ofClass })
      class Users {
        @Method({ interceptors: [allowPublic] })
        login() {}

        @Method()
        me() {}
      }
      const lines = [];
      const log = jsonLogger((line) => lines.push(line));
      await using service = createService({ ...inMemory({ isolated: true }), log, interceptors }).handle(
        Users,
      );
      await service.start();
      assert.equal(/allowPublic has no effect.*"methods":"login"/.test(lines.join()), warns);
    }
  }
});

async function warningsAtStart(served) {
  const lines = [];
  const log = jsonLogger((line) => lines.push(JSON.parse(line)));
  await using service = createService({ ...inMemory({ isolated: true }), log }).handle(served);
  await service.start();
  return lines.filter(({ level }) => level === "warn");
}

test("the warning about open methods knows a guard with a description", async () => {
  const own = describeGuard((next) => next, { accepts: ["basic"] });
  const openMethods = async (ofClass, first, second) => {
    @Service("incidents", { interceptors: ofClass })
    class Incidents {
      @Method({ interceptors: first })
      first() {}

      @Method({ interceptors: second })
      second() {}
    }
    return (await warningsAtStart(Incidents)).flatMap(({ methods }) => methods ?? []);
  };
  assert.deepEqual(await openMethods([], [own], [(next) => next]), ["second"]);
  assert.deepEqual(await openMethods([], [own], [allowPublic]), []);
  assert.deepEqual(await openMethods([own], [allow("*")], []), []);
  assert.deepEqual(await openMethods([], [], []), []);
});
