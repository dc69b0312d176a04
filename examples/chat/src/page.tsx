import { createClient } from "@muon/muon/browser";
import { getToolName, isToolUIPart, type UIMessage } from "ai";
import { useEffect, useState } from "react";
import { createRoot } from "react-dom/client";
import type * as z from "zod";
import type { Answers } from "./answers.ts";
import type { Login } from "./login.ts";
import type { Message } from "./messages.ts";
import type { Rooms } from "./rooms.ts";
import { useAnswer } from "./use_answer.ts";
import { useRoom } from "./use_room.ts";

type OnError = (error: Error) => void;

const login = createClient<Login>("login", { url: "/", routes: true });
const rooms = createClient<Rooms>("rooms", { url: "/", routes: true });
const answers = createClient<Answers>("answers", { url: "/", routes: true });
const room = new URLSearchParams(location.search).get("room") ?? "general";

function Parts({ content: { id, parts }, onError }: { content: UIMessage; onError: OnError }) {
  return parts.map((part, at) => {
    if (part.type === "text") return <p key={at} className="text">{part.text}</p>;
    if (!isToolUIPart(part)) return null;
    const decide = (approved: boolean) =>
      answers.decide({ id, approval: part.approval!.id, approved }).catch(onError);
    return (
      <p key={at}>
        <code>{getToolName(part)} {JSON.stringify(part.input)}</code>{" "}
        {part.state === "approval-requested" && (
          <>
            <button type="button" onClick={() => decide(true)}>Approve</button>{" "}
            <button type="button" onClick={() => decide(false)}>Deny</button>
          </>
        )}
      </p>
    );
  });
}

function GrowingAnswer(
  { stream, content, onError }: { stream: string; content: UIMessage; onError: OnError },
) {
  return (
    <>
      <Parts content={{ ...content, parts: [...content.parts, ...useAnswer(stream)] }} onError={onError} />
      <button type="button" onClick={() => answers.stop({ id: content.id }).catch(onError)}>
        Stop
      </button>
    </>
  );
}

function Chat({ onError }: { onError: OnError }) {
  const people = useRoom<string>("people", room, onError);
  const messages = useRoom<z.infer<typeof Message>>("messages", room, onError);
  async function send(form: FormData) {
    const post = { room, text: `${form.get("text")}` };
    await (post.text.includes("@assistant") ? answers.ask(post) : rooms.say(post)).catch(onError);
  }
  return (
    <>
      <p>
        Here: <span id="people">{[...new Set(people)].sort().join(", ")}</span>
      </p>
      {messages.map(({ author, content, state, stream }) => (
        <article key={content.id} className={`${content.role} ${state}`}>
          <b>{author}</b> {state === "incomplete" && <i>did not finish</i>}
          {state === "writing"
            ? <GrowingAnswer key={stream} stream={stream!} content={content} onError={onError} />
            : <Parts content={content} onError={onError} />}
        </article>
      ))}
      <form action={send}>
        <input name="text" aria-label="Message" placeholder="Write to the team, or to @assistant" required />
        <button type="submit">Send</button>
      </form>
    </>
  );
}

function Page() {
  const [isLoggedIn, setLoggedIn] = useState<boolean>();
  const [error, setError] = useState<Error>();
  useEffect(() => void login.me().then(() => setLoggedIn(true), () => setLoggedIn(false)), []);
  const enter = (form: FormData) =>
    login.enter({ name: `${form.get("name")}` }).then(() => setLoggedIn(true), setError);
  return (
    <>
      <h1>#{room}</h1>
      {isLoggedIn && <Chat onError={setError} />}
      {isLoggedIn === false && (
        <form action={enter}>
          <input name="name" aria-label="Name" placeholder="Your name" required />
          <button type="submit">Log in</button>
        </form>
      )}
      <p role="alert">{error?.message}</p>
    </>
  );
}

createRoot(document.querySelector("main")!).render(<Page />);
