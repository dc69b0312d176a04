/** RabbitMQ 3 and 4 with the policies, limits and permissions that others have set. */
import { QueueOperator } from "../../../runtime/events/queue_operator.ts";
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf, testBroker } from "../../../testing/conformance/broker.ts";
import { collectDeliveries, messageIdsOf } from "../../../testing/conformance/broker/harness.ts";
import { testTransport } from "../../../testing/conformance/transport.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT } from "../../../tests/fixtures/tls.ts";
import { allRights, DOCUMENTED, startHostedRabbitMq } from "../test_support/hosted.ts";
import { foreignClient, open, rabbitHarness } from "../test_support/brokers.ts";
import { without } from "../../../tools/programs.ts";
import { currentRabbitMq } from "../../../tools/servers/clusters.ts";
import transport from "../transport/rabbitmq.ts";

const skip = without("micromamba") || without("rabbitmq");
const [three, four] = skip
  ? []
  : await Promise.all([startHostedRabbitMq(), startHostedRabbitMq(currentRabbitMq())]);
const plans = skip ? [] : await Promise.all([usualPlan(3, three), usualPlan(4, four)]);
after(() => Promise.all([three, four].map((server) => server?.[Symbol.asyncDispose]())));

const lettersOf = (broker) => Array.fromAsync(broker.deadLetters);
const numbered = (kind, length) => Array.from({ length }, (_, i) => `${kind}${i}`);
const publish = (broker, names) => Promise.all(names.map((id) => broker.publish("t", messageOf(id))));

/** Gives up the events named `bad…`, and asks once for a retry of those named `later…`. */
async function subscribe(broker, { delay = 10, concurrency = 64 } = {}) {
  const seen = [];
  const done = [];
  const subscription = await broker.subscribe("t", ({ message: { id }, attempt }) => {
    seen.push(id);
    if (id.startsWith("bad")) return { deadLetter: "no" };
    if (id.startsWith("later") && attempt === 1) return { retry: delay };
    done.push({ id, attempt, at: Date.now() });
  }, { queue: "mail", concurrency });
  const warns = (pattern) =>
    until(() => (assert.match(subscription.warnings.join("\n"), pattern), true), { despiteErrors: true });
  return { subscription, seen, done, warns };
}

for (const [version, server] of [[3, three], [4, four]]) {
  describe(`policies of RabbitMQ ${version}`, { skip, concurrency: true }, () => {
    test("with dead_letters=reject, the start fails unless it can see an exchange for dead letters", async () => {
      const policy = { "dead-letter-exchange": "amq.fanout" };
      const [plain, ruled] = [await server.tenant(), await server.tenant({ policy })];
      const isRefused = async ({ url }, queue, options = "") => {
        await using broker = await open(`${url}?queue={queue}&dead_letters=reject${options}`);
        return await collectDeliveries(broker, "t", queue).then(() => false, (error) => {
          assert.match(error.message, /dead letters would be lost/);
          return true;
        });
      };
      for (const { adminUrl } of [plain, ruled]) {
        await using admin = await foreignClient(adminUrl);
        await admin.assertQueue("mail.bare");
        await admin.assertQueue("mail.declared", { deadLetterExchange: "amq.fanout" });
      }
      const management = `&management=${server.management}`;
      assert.equal(await isRefused(plain, "mail.declared"), false);
      assert.equal(await isRefused(plain, "mail.declared", management), false);
      assert.equal(await isRefused(plain, "mail.bare", management), true);
      assert.equal(await isRefused(ruled, "mail.bare"), true);
      // RabbitMQ 3.10 shows a queue's policy only after some seconds.
      await until(async () => !await isRefused(ruled, "mail.bare", management));
    });

    test("expires deletes no retry and no letter, also after their member has ended", async () => {
      const { url } = await server.tenant({
        policy: { expires: 12_000 },
        operatorPolicy: { "delivery-limit": 1 },
      });
      await using first = await open(url);
      const before = await subscribe(first, { delay: 25_000 });
      const began = Date.now();
      await publish(first, ["bad", ...numbered("later", 5)]);
      await until(() => before.seen.length === 6);
      await before.subscription.drain();
      await using second = await open(url);
      const { done, subscription } = await subscribe(second);
      await until(() => done.length === 5);
      assert.deepEqual(done.map(({ id }) => id).sort(), numbered("later", 5));
      assert.ok(done.every(({ attempt, at }) => attempt === 2 && at - began >= 24_900), JSON.stringify(done));
      assert.deepEqual([messageIdsOf(await lettersOf(second)), subscription.warnings], [["bad"], []]);
    });

    test("message-ttl deletes no letter and shortens no retry, and is reported", async () => {
      const { url, adminUrl } = await server.tenant({ operatorPolicy: { "message-ttl": 7_000 } });
      await using broker = await open(url);
      await using admin = await foreignClient(adminUrl);
      await (await subscribe(broker)).subscription.drain();
      await publish(broker, ["rejected"]);
      admin.reject(await admin.get("mail.t"), false);
      const { done, warns } = await subscribe(broker, { delay: 20_000 });
      const began = Date.now();
      await publish(broker, ["bad", ...numbered("later", 8)]);
      await until(async () => (await lettersOf(broker)).length === 2, { despiteErrors: true });
      const letters = await lettersOf(broker);
      await warns(/"message-ttl" deletes the dead letters/);
      await until(() => done.length === 8);
      assert.ok(done.every(({ attempt, at }) => attempt === 2 && at - began >= 19_000), JSON.stringify(done));
      assert.deepEqual(await lettersOf(broker), letters);
      assert.equal(await broker.deadLetters.remove(letters[0]), true);
      await until(async () => (await broker.queues()).length === 1, { despiteErrors: true });
    });

    test("max-length drops no letter, and other events go on", async () => {
      const { url, name } = await server.tenant({ policy: { "max-length": 3, overflow: "drop-head" } });
      await using broker = await open(url);
      const { seen, warns, subscription } = await subscribe(broker, { concurrency: 2 });
      for (const id of [...numbered("bad", 10), "good"]) {
        await publish(broker, [id]);
        await until(() => seen.includes(id));
      }
      await warns(/raise max-length .* "muon.dead"/);
      await server.api("DELETE", `policies/${name}/tidy`);
      await until(() => subscription.warnings.length === 0);
      assert.deepEqual(messageIdsOf(await lettersOf(broker)).sort(), numbered("bad", 10));
    });

    test("a queue that vanishes with its messages is reported", async () => {
      const { url, adminUrl } = await server.tenant();
      await using broker = await open(url);
      await using admin = await foreignClient(adminUrl);
      const { seen, warns } = await subscribe(broker, { delay: 1_000_000 });
      await publish(broker, ["bad", "later"]);
      await until(() => seen.length === 2);
      await sleep(7_500);
      for (const queue of ["muon.dead", "muon.retry.1048576.mail.t"]) await admin.deleteQueue(queue);
      await warns(/dead letters were lost.*retries were lost/s);
    });

    test("?management= names the policies until they are gone, and reports an API that it cannot read", async () => {
      const { url, name } = await server.tenant({
        policy: { expires: 1e7 },
        operatorPolicy: { "message-ttl": 1e7 },
      });
      await using broker = await open(`${url}?management=${server.management}`);
      await using stranger = await open(
        `${url}?management=${server.management.replace("//", "//nobody:hunter3@")}`,
      );
      await using astray = await open(`${url}?management=${server.management}/elsewhere`);
      const [member, refused, lost] = await Promise.all(
        [broker, stranger, astray].map((one) => subscribe(one)),
      );
      await member.warns(
        /"muon.dead", as the policy "tidy" or the operator policy "plan" sets "expires" and "message-ttl"/,
      );
      await refused.warns(/policies cannot be read.*the tag "management"/);
      assert.doesNotMatch(refused.subscription.warnings.join(), /hunter/);
      await lost.warns(/policies cannot be read/);
      await server.api("DELETE", `policies/${name}/tidy`);
      await server.api("DELETE", `operator-policies/${name}/plan`);
      await until(() => member.subscription.warnings.length === 0);
      await assert.rejects(
        open(`${server.mutualTls}?management=${server.management}`),
        /must begin with https/,
      );
    });

    test("a demand for a client certificate fails the start, and not the process", async () => {
      await assert.rejects(open(server.mutualTls, { tls: { ca: CA_CERT } }), /Cannot connect to RabbitMQ/);
    });
  });

  describe(`limits and permissions of RabbitMQ ${version}`, { skip }, () => {
    test("the documented rights are enough, and each is needed", { timeout: 180_000 }, async () => {
      const work = async (rights) => {
        await using broker = await open((await server.tenant({ rights })).url);
        await collectDeliveries(broker, "t");
        const { done, subscription } = await subscribe(broker);
        await publish(broker, ["bad", "later"]);
        await until(() => subscription.warnings.length > 0 || done.length + broker.deadLetters.total === 2);
        assert.deepEqual(subscription.warnings, []);
        await broker.deadLetters.redrive((await lettersOf(broker))[0]);
        assert.equal((await broker.queues()).length, 1);
      };
      await work(DOCUMENTED);
      for (const right of DOCUMENTED) {
        await assert.rejects(
          work(DOCUMENTED.filter((other) => other !== right)),
          /ACCESS_REFUSED/,
          JSON.stringify(right),
        );
      }
    });

    test("the documented rights allow a pause, and without them only the pause fails", async () => {
      const { url, adminUrl, grant } = await server.tenant();
      await using admin = await open(adminUrl);
      await using broker = await open(url);
      const queueOf = (broker) => new QueueOperator(broker, { topic: "t", name: "mail" });
      const first = await subscribe(broker);
      await queueOf(broker).pause();
      await first.subscription.drain();
      await queueOf(broker).resume();

      await grant(
        DOCUMENTED.filter(({ pattern, permission }) => pattern !== "^muon\\." || permission !== "configure"),
      );
      await using modest = await open(url);
      const { done } = await subscribe(modest);
      await assert.rejects(queueOf(modest).pause(), { detail: /Grant this account "configure"/ });
      await assert.rejects(queueOf(admin).pause(), {
        detail: /needs "configure" and "read" on "muon.signal.mail.t"/,
      });
      await publish(modest, ["good"]);
      await until(() => done.length === 1);
    });

    test("without the right to store them, retries and letters stop no other event", async () => {
      const { url, grant } = await server.tenant();
      await using first = await open(url);
      await (await subscribe(first)).subscription.drain();
      await grant(DOCUMENTED.filter(({ pattern }) => !pattern.includes("amq")));
      await using broker = await open(url);
      const { seen, done, warns } = await subscribe(broker, { concurrency: 8 });
      await publish(broker, [...numbered("bad", 70), "later", "good"]);
      await until(() => done.length === 2);
      await warns(/a retry cannot be stored.*a dead letter cannot be stored.*"write" on "amq.default"/s);
      await grant(DOCUMENTED);
      await until(() => broker.deadLetters.total === 70);
      assert.deepEqual([seen.length, (await lettersOf(broker)).length], [73, 70]);
    });

    test("at the limit of queues, retries wait in the subscriber, and are handed over", async () => {
      const { url, name } = await server.tenant();
      await using broker = await open(url);
      const { done, warns, subscription } = await subscribe(broker, { delay: 600_000, concurrency: 1 });
      await server.api("PUT", `vhost-limits/${name}/max-queues`, { value: 1 });
      await publish(broker, [...numbered("later", 10), "good"]);
      await until(() => done.length === 1);
      await warns(/queue limit.*Raise/);
      await subscription.drain();
      const next = await subscribe(broker);
      await until(() => next.done.length === 10);
      assert.ok(next.done.every(({ attempt }) => attempt === 2));
    });

    test("subscriptions that join at once fit into few channels, and each limit is named", async () => {
      const { url, name } = await server.tenant();
      await using broker = await open(url);
      const join = (topics) => Promise.all(topics.map((topic) => collectDeliveries(broker, topic)));
      await join(numbered("t", 26));
      await assert.rejects(async () => {
        for (const topic of numbered("u", 7)) await join([topic]);
      }, { status: "failed_precondition", detail: /channel_max/ });
      await server.api("PUT", `vhost-limits/${name}/max-connections`, { value: 0 });
      await assert.rejects(open(url), /max-connections/);
      const other = await server.tenant();
      await server.api("PUT", `user-limits/${other.name}/max-channels`, { value: 0 });
      await assert.rejects(open(other.url), /number of channels/);
    });

    test("each listing has all letters, and leaves them for the next", async () => {
      const { url, adminUrl } = await server.tenant();
      await using broker = await open(url);
      await using admin = await foreignClient(adminUrl);
      await subscribe(broker);
      await publish(broker, numbered("bad", 1_500));
      await until(() => broker.deadLetters.total === 1_500);
      for (let i = 0; i < 4; i++) {
        assert.equal((await lettersOf(broker)).length, 1_500);
        assert.equal((await admin.checkQueue("muon.dead")).messageCount, 1_500);
      }
      admin.reject(await admin.get("muon.dead"), false);
      await until(async () => (await admin.checkQueue("muon.expired")).messageCount === 0, {
        despiteErrors: true,
      });
      assert.equal((await lettersOf(broker)).length, 1_499, "a letter that an operator rejects is gone");
    });

    test("listing does not use up the delivery limit of an operator's quorum queue", async () => {
      const { url, adminUrl } = await server.tenant({ policy: { "delivery-limit": 1 } });
      await using admin = await foreignClient(adminUrl);
      await admin.assertQueue("muon.dead", { arguments: { "x-queue-type": "quorum" } });
      await using broker = await open(url);
      await subscribe(broker);
      await publish(broker, numbered("bad", 40));
      await until(() => broker.deadLetters.total === 40);
      const letters = await lettersOf(broker);
      for (let i = 0; i < 6; i++) {
        assert.deepEqual(messageIdsOf(await lettersOf(broker)).sort(), numbered("bad", 40).sort());
      }
      assert.equal(await broker.deadLetters.remove(letters[20]), true);
      assert.equal((await lettersOf(broker)).length, 39);
    });
  });
}

for (const { name, url, adminUrl } of plans) {
  testBroker({ name, bounded: false, create: (settings) => rabbitHarness(url, settings) });
  testTransport({ name, create: () => transport({ address: url }) });
  test(`${name} has the other program's queue as it was`, async () => {
    await using admin = await foreignClient(adminUrl);
    const { content, fields } = await admin.get("billing");
    assert.deepEqual([`${content}`, fields.redelivered, fields.messageCount], ["invoice", false, 0]);
  });
}

/** Adds a tenant with usual policies and limits. Another program's queue gets what the policy's exchange gets. */
async function usualPlan(version, server) {
  const tenant = await server.tenant({
    policy: { expires: 1_800_000, "dead-letter-exchange": "amq.fanout" },
    operatorPolicy: { "max-length": 10_000, "message-ttl": 86_400_000, "delivery-limit": 10 },
    // Each test has its own namespace.
    rights: [...DOCUMENTED, ...allRights("^muon\\.ns\\.")],
  });
  await server.api("PUT", `vhost-limits/${tenant.name}/max-connections`, { value: 40 });
  await using admin = await foreignClient(tenant.adminUrl);
  await admin.assertQueue("billing");
  await admin.bindQueue("billing", "amq.fanout", "");
  admin.sendToQueue("billing", Buffer.from("invoice"));
  await admin.waitForConfirms();
  return { ...tenant, name: `hosted rabbitmq ${version}` };
}
