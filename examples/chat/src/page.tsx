import { useRef } from "react";
import { createRoot } from "react-dom/client";
import { Composer } from "./composer.tsx";
import { Room } from "./inputs.ts";
import { LoginForm, Logout } from "./login_view.tsx";
import { MessageView } from "./message_view.tsx";
import type { Message } from "./messages.ts";
import { useRoom } from "./use_room.ts";
import { useUser } from "./use_user.ts";

function Chat({ user, room }: { user: string; room: string }) {
  const people = useRoom<string>("people", room);
  const messages = useRoom<Message>("messages", room);
  const list = useRef<HTMLElement>(null);
  const names = [...new Set(people.values)].sort().join(", ");
  return (
    <>
      <p role="status">
        {people.isLive && messages.isLive
          ? (
            <>
              Here: <span id="people">{names}</span>
            </>
          )
          : "Connecting…"}
      </p>
      <section ref={list}>
        <div>{messages.values.map((message) => <MessageView key={message.content.id} {...message} />)}</div>
      </section>
      <Composer
        user={user}
        room={room}
        shownIds={messages.values.map(({ content }) => content.id)}
        onSend={() => list.current?.scrollTo(0, list.current.scrollHeight)}
      />
    </>
  );
}

function Page({ room }: { room: string }) {
  const user = useUser();
  // The keys give the next user a fresh state, and new sockets.
  return (
    <>
      <header>
        <h1>#{room}</h1>
        {user && <Logout key={user} user={user} />}
      </header>
      {user === undefined && <p role="status">Connecting…</p>}
      {user === null && <LoginForm />}
      {user && <Chat key={user} user={user} room={room} />}
    </>
  );
}

const { data, error } = Room.safeParse({
  room: new URLSearchParams(location.search).get("room") || "general",
});
createRoot(document.querySelector("main")!).render(
  data ? <Page room={data.room} /> : (
    <p role="alert">
      {error.issues[0].message}. <a href="/">Open #general</a>
    </p>
  ),
);
