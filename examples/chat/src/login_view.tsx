import { useState } from "react";
import { Button } from "./button.tsx";
import { login } from "./clients.ts";
import { useAction } from "./use_action.ts";
import { checkLogin } from "./use_user.ts";

export function LoginForm() {
  const { run, isBusy, problem } = useAction();
  const [name, setName] = useState("");
  return (
    <>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          // `me` fails if the browser has refused the cookie, as it does without HTTPS.
          run(login.enter({ name }).then(() => login.me()).then(checkLogin));
        }}
      >
        <input
          name="name"
          aria-label="Name"
          placeholder="Your name"
          autoFocus
          value={name}
          onChange={(event) => setName(event.target.value)}
        />
        <button type="submit" disabled={isBusy}>Log in</button>
      </form>
      <p role="alert">{problem}</p>
    </>
  );
}

export function Logout({ user }: { user: string }) {
  const { run, isBusy, problem } = useAction();
  return (
    <>
      <div className="account">
        <span id="user" title={user}>{user}</span>
        <Button disabled={isBusy} onClick={() => run(login.leave().then(checkLogin))}>Log out</Button>
      </div>
      <span role="alert">{problem}</span>
    </>
  );
}
