/** `muon bot` with a real service, and local servers that speak the protocols of Slack and Discord. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { createService } from "../../mod.ts";
import { VirtualClock } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { assertGolden, runMuon, startMuon } from "../../tests/support/command.ts";
import { type ChatServer, startDiscord, startSlack } from "../../tests/support/fakes/chat_servers.ts";
import { type NotesWorld, startNotes } from "../../tests/support/notes.ts";
import { type ChatOptions, serveChat } from "./chat.ts";
import { discord } from "./discord.ts";
import { wordsOf } from "./words.ts";

let world: NotesWorld;
before(async () => void (world = await startNotes()));
after(() => world[Symbol.asyncDispose]());

const nextPost = (server: ChatServer) => until(() => server.posts.shift());

describe("in Slack", () => {
  async function start(flags: string) {
    const server = await startSlack();
    const env = { MICRO_SLACK_TOKEN: "xoxb-1", MUON_SLACK_APP_TOKEN: "xapp-1", MUON_SLACK_URL: server.url };
    const muon = startMuon(`bot --inputs slack ${flags}`, { ...world, env });
    await muon.printed(/connected as muon|error/);
    let count = 0;
    const say = (text: string, fields = {}) => {
      const event = {
        type: "app_mention",
        user: "U1",
        channel: "C1",
        ts: `${++count}.0`,
        text: `<@UBOT> ${text}`,
        ...fields,
      };
      server.send({
        type: "events_api",
        envelope_id: `e${count}`,
        payload: { type: "event_callback", event },
      });
    };
    return {
      server,
      muon,
      say,
      async ask(text: string, fields = {}) {
        say(text, fields);
        return String((await nextPost(server)).text).slice(4, -4);
      },
      async [Symbol.asyncDispose]() {
        await muon[Symbol.asyncDispose]();
        server[Symbol.dispose]();
      },
    };
  }

  test("the bot runs commands and exposed methods that only read, and explains the rest", async () => {
    await using slack = await start("--bot_allow U1 --expose acme.notes,!acme.notes.metadata");
    let text = "";
    for (
      const line of [
        "help",
        "`muon list`",
        "notes get id=1",
        "call <http://acme.notes|acme.notes> get {“id”: 2} —json",
        "notes get id=0",
        "notes remove id=1",
        "notes metadata",
        "notes get @package.json",
        "notes get -",
        "notes get {",
        "publish a",
        "list --registry ./evil.ts",
        "dev",
        "ntoes",
        "get &lt;!channel&gt;```",
      ]
    ) text += `@muon ${line}\n${await slack.ask(line)}\n\n`;
    assertGolden("real/slack", `${text}$ muon bot --inputs slack …\n${slack.muon.output}`);
    assert.deepEqual(world.notes.removed, []);
  });

  test("nobody may use the bot by default", async () => {
    await using slack = await start("--expose acme.notes --allow_changes");
    assert.match(await slack.ask("notes remove id=1"), /You may not .* --bot_allow U1/);
    assert.deepEqual(world.notes.removed, []);
  });

  test("each message is acknowledged and runs once, also after a reconnect and a rate limit", async () => {
    await using slack = await start("--bot_allow * --expose acme.notes --allow_changes");
    const { server, say } = slack;
    say("notes remove id=1");
    const { channel, thread_ts } = await nextPost(server);
    assert.deepEqual([channel, thread_ts], ["C1", "1.0"]);
    assert.deepEqual(await until(() => server.frames[0]), { envelope_id: "e1" });
    server.send({ type: "disconnect", reason: "refresh_requested" });
    await until(() => server.connections[1]);
    say("notes remove id=1", { ts: "1.0" });
    say("notes remove id=2", { bot_id: "B1" });
    say("", { text: "notes remove id=3", type: "message", channel_type: "channel" });
    server.limited = 2;
    await slack.ask("", { text: "notes remove id=4", type: "message", channel_type: "im" });
    assert.deepEqual(world.notes.removed.splice(0), [1, 4]);
  });

  test("a wrong token ends the bot, and is not printed", async () => {
    await using slack = await start("--slack_app_token xapp-wrong");
    assert.equal(await slack.muon.exited, 1);
    assert.match(slack.muon.output, /Slack refuses --slack_app_token: invalid_auth/);
    assert.doesNotMatch(slack.muon.output, /xapp-wrong/);
  });

  test("Go Micro's command services become commands", async () => {
    await using service = createService(world.code).handle({
      name: "go.micro.bot.deploy",
      version: "1",
      handler: "Command",
      metadata: {},
      forward: [],
      endpoints: [{ name: "Command.Help", member: "help", idempotent: true }, {
        name: "Command.Exec",
        member: "exec",
        idempotent: false,
      }],
      subscriptions: [],
    }, {
      help: () => ({ usage: "deploy APP", description: "Deploys an app" }),
      exec: ({ args }: { args: string[] }) =>
        args.length < 2 ? { error: "which app?" } : { result: btoa(args.join("+")) },
    });
    await service.start();
    await using slack = await start("--bot_allow U1 --expose go.micro.bot.* --allow_changes");
    assert.match(await slack.ask("help"), /deploy APP +Deploys an app/);
    assert.equal(await slack.ask("deploy shop"), "deploy+shop");
    assert.match(await slack.ask("deploy"), /error {2}which app\?/);
    for (const flags of ["--expose go.micro.bot.*", "--allow_changes"]) {
      await using limited = await start(`--bot_allow U1 ${flags}`);
      assert.match(await limited.ask("deploy shop"), /^error/);
    }
  });
});

describe("in Discord", () => {
  const message = (s: number, fields: object) => ({
    op: 0,
    t: "MESSAGE_CREATE",
    s,
    d: { id: String(s), channel_id: "5", guild_id: "6", author: { id: "7" }, ...fields },
  });

  test("the bot replies to mentions and direct messages of people, and survives a failed reply", async () => {
    using server = await startDiscord();
    const line =
      `bot --inputs discord --discord_url ${server.url} --bot_allow 7 --expose acme.notes --discord_token`;
    assert.match(await runMuon(`${line} wrong`, world), /Discord refuses the bot: HTTP 401[^]*exit 1/);
    await using muon = startMuon(`${line} secret`, world);
    await muon.printed(/connected as muon/);
    server.send(message(2, { content: "list" }));
    server.send(message(3, { content: "<@99> list", author: { id: "7", bot: true } }));
    server.send(message(4, { content: "<@99> list", channel_id: "gone" }));
    await muon.printed(/cannot reply: .*Unknown Channel/);
    server.send(message(5, { content: "<@99> notes get id=1" }));
    assert.deepEqual(await nextPost(server), {
      channel: "5",
      content: '```\n{ "text": "note 1" }\n```',
      message_reference: { message_id: "5", fail_if_not_exists: false },
      allowed_mentions: { parse: [] },
    });
    server.send(message(6, { content: "notes get id=2", guild_id: undefined }));
    assert.match(String((await nextPost(server)).content), /note 2/);
  });

  test("the bot reports a broken connection, and ends if Discord refuses it", async () => {
    using server = await startDiscord();
    await using muon = startMuon(
      `bot --inputs discord --discord_url ${server.url} --discord_token secret`,
      world,
    );
    await muon.printed(/connected as muon/);
    server.send("<html>");
    await until(() => server.frames.some(({ op }) => op === 6));
    server.close(4004);
    const code = await muon.exited;
    assertGolden("real/discord", `$ muon bot --inputs discord …\n${muon.output}exit ${code}\n`);
  });

  test("a silent connection is resumed, an invalid session is replaced, and a fatal close ends the input", async () => {
    const clock = new VirtualClock();
    using server = await startDiscord({ clock });
    const logged: string[] = [];
    const context = { clock, signal: new AbortController().signal, log: (text: string) => logged.push(text) };
    const ended = assert.rejects(
      Array.fromAsync(discord({ token: "secret", url: server.url }, context).messages()),
      /close code 4014/,
    );
    const nextFrame = () => until(() => server.frames.shift());
    assert.equal((await nextFrame()).op, 2);
    await until(() => logged[0]);
    server.deaf = true;
    await clock.advance(10_000);
    assert.deepEqual(await nextFrame(), { op: 1, d: 1 });
    server.deaf = false;
    await clock.advance(10_000);
    assert.deepEqual(await nextFrame(), { op: 6, d: { token: "secret", session_id: "s1", seq: 1 } });
    server.send({ op: 9, d: false });
    await until(() => clock.pending === 1);
    await clock.advance(1_000);
    assert.equal((await nextFrame()).op, 2);
    assert.deepEqual(server.connections, ["/", "/resume", "/"].map((path) => `${path}?v=10&encoding=json`));
    server.close(4014);
    await ended;
    assertGolden("real/discord_log", `${logged.join("\n")}\n`);
  });

  test("a new session waits 5 s after the last, and until Discord allows another one", async () => {
    const clock = new VirtualClock();
    using server = await startDiscord({ clock, remaining: 2 });
    const logged: string[] = [];
    const stop = new AbortController();
    const context = { clock, signal: stop.signal, log: (text: string) => logged.push(text) };
    const ended = Array.fromAsync(discord({ token: "secret", url: server.url }, context).messages());
    const connected = (times: number) =>
      until(() => logged.filter((line) => line.startsWith("connected")).length === times);
    const invalidate = async () => {
      server.send({ op: 9, d: false });
      await until(() => clock.pending === 1);
    };
    await connected(1);
    await invalidate();
    await clock.advance(5_000);
    await connected(2);
    await invalidate();
    await clock.advance(5_000);
    await until(() => logged.includes("Discord allows no new session today; will connect in 60 min"));
    await clock.advance(3_590_000);
    await connected(3);
    assert.equal(server.frames.filter(({ op }) => op === 2).length, 3);
    stop.abort();
    await ended;
  });
});

describe("in any chat", () => {
  async function repliesOf(run: ChatOptions["bot"]["run"], allowed = ["u"]): Promise<string[]> {
    const clock = new VirtualClock();
    const replies: string[] = [];
    const served = serveChat({
      name: "test",
      async *messages() {
        yield { user: "u", text: "logs" };
      },
      reply: (_, text) => Promise.resolve(void replies.push(text)),
    }, { bot: { run }, allowed, context: { clock, signal: new AbortController().signal, log() {} } });
    await clock.advance(15_000);
    await served;
    return replies;
  }

  test("a user whose id is only a part of an allowed id is refused", async () => {
    const [reply] = await repliesOf(() => Promise.resolve(0), ["u1", "1u"]);
    assert.match(reply, /^You may not/);
  });

  test("a command that does not end is stopped", async () => {
    const replies = await repliesOf((_, io) => new Promise(() => io.out("first\n")));
    assert.deepEqual(replies, ["first\n(stopped after 15 s)"]);
  });

  test("endless output is stopped and split into replies", async () => {
    const replies = await repliesOf((_, io) => {
      while (!io.signal.aborted) io.out(`${"x".repeat(99)}\n`);
      return Promise.resolve(130);
    });
    assert.deepEqual(replies.map(({ length }) => length), [1_799, 1_799, 1_799, 33]);
    assert.equal(replies[3], "(the rest is too long for a chat)");
  });

  test("an input is loaded from a file", async () => {
    const file = join(world.folder, "input.mjs");
    await writeFile(
      file,
      `export default ({ log }) => ({ async *messages() { yield { user: "u", text: "list" }; }, reply: (_, text) => log(text) });`,
    );
    assert.match(await runMuon(`bot --inputs '${file}' --bot_allow u`, world), /acme\.notes/);
  });
});

test("the shell runs each line of stdin, may change things, and ends with the highest exit code", async () => {
  const stdin = "# a comment\nnotes get id=0\n\nnotes remove id=5\nexit\nnotes remove id=6\n";
  assert.match(await runMuon("bot", { ...world, stdin }), /there is no note 0[^]*exit 1\n$/);
  assert.deepEqual(world.notes.removed.splice(0), [5]);
});

test("a line is split at spaces outside of quotes and JSON", () => {
  assert.deepEqual(
    wordsOf(` a name="Ada L" it's b= 'x y' s:="a \\" b" tags:=["a", "]"] {"a": {"b": 1}} `),
    ["a", "name=Ada L", "it's", "b=", "x y", `s:="a \\" b"`, `tags:=["a", "]"]`, `{"a": {"b": 1}}`],
  );
  assert.deepEqual(wordsOf(String.raw`'a=it'\''s' 'b'\''' 'c' "'\''"`), [
    "a=it's",
    "b'",
    "c",
    String.raw`'\''`,
  ]);
  for (const line of [`a "b`, `a {"b}`, "a=[1"]) assert.throws(() => wordsOf(line), /is not closed/);
});
