/** A rate that is written as a text, such as `"300/m"`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { limit, Workflow, workflows } from "../mod.ts";

function serviceOf(served) {
  const clock = new VirtualClock();
  const service = createService({
    ...inMemory({ isolated: true }),
    system: createVirtualSystem({ clock }),
    log: SILENT,
  });
  return { clock, service: service.handle(served) };
}

for (const shared of [false, true]) {
  for (const [burst, atOnce] of [[undefined, 3], [1, 1]]) {
    test(`a ${shared ? "shared" : "local"} limit of 3/m with the burst ${burst} admits ${atOnce} at once, and one each 20 s`, async () => {
      @Service("sms")
      class Sms {
        @Method({ interceptors: [limit({ rate: "3/m", burst, shared })] })
        send() {}
      }
      const { clock, service } = serviceOf(Sms);
      await using _ = service;
      await service.start();
      const admitted = async () => {
        let count = 0;
        while (
          await service.client("sms").send().then(
            () => true,
            ({ status }) => assert.equal(status, "resource_exhausted"),
          )
        ) count++;
        return count;
      };
      const counts = [await admitted()];
      for (const ms of [19_000, 2_000]) counts.push(await clock.advance(ms).then(admitted));
      assert.deepEqual(counts, [atOnce, 0, 1]);
    });
  }
}

test("a workflow with a rate of 2/h begins two runs at once, and the next after half an hour", async () => {
  let begun = 0;
  @Service("mail")
  class Mail {
    @Workflow({ limit: { rate: "2/h" } })
    async send(_, flow) {
      await flow.step("count", () => void begun++);
    }
  }
  const { clock, service } = serviceOf(Mail);
  await using _ = service;
  await service.start();
  for (const id of "abcd") await workflows(service, "mail").send(id).start();
  const counts = [];
  for (const minutes of [29, 2]) counts.push(await clock.advance(minutes * 60_000).then(() => begun));
  assert.deepEqual(counts, [2, 3]);
});

for (const shared of [false, true]) {
  for (const [rate, count, interval] of [["10/5m", 10, 30_000], ["4/d", 4, 21_600_000]]) {
    test(`a ${shared ? "shared" : "local"} limit of ${rate} admits ${count} at once, and one each ${interval} ms`, async () => {
      @Service("sms")
      class Sms {
        @Method({ interceptors: [limit({ rate, shared })] })
        send() {}
      }
      const { clock, service } = serviceOf(Sms);
      await using _ = service;
      await service.start();
      const counts = [];
      for (const pause of [0, interval - 1_000, 1_000]) {
        await clock.advance(pause);
        let admitted = 0;
        while (await service.client("sms").send().then(() => true, () => false)) admitted++;
        counts.push(admitted);
      }
      assert.deepEqual(counts, [count, 0, 1]);
    });
  }
}

test("a text that is no rate is refused, with an example", () => {
  for (const rate of ["50", "0/s", "-1/s", "1.5/s", "50/w", "10/0m", "10/5", "10/1.5m", "50/s ", ""]) {
    const message = /rate must be a number for each second, or a text such as "50\/s".*current value is/;
    assert.throws(() => limit({ rate }), message, rate);
    assert.throws(
      () => {
        @Service("mail")
        class Mail {
          @Workflow({ limit: { rate } })
          async send() {}
        }
        createService(inMemory()).handle(Mail);
      },
      message,
      rate,
    );
  }
});
