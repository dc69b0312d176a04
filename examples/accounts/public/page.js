// The page calls Better Auth's routes with fetch, so that it needs no build. A larger page uses createAuthClient.
const byId = (id) => document.getElementById(id);
const query = new URLSearchParams(location.search);
let resetToken = query.get("token");
history.replaceState(null, "", "/");

async function send(path, body) {
  const post = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  };
  const response = await fetch(path, body && post);
  const result = await response.json();
  if (!response.ok) throw new Error(result.message ?? result.detail);
  return result;
}

/** What each button does with the fields of its form. It may return a message. */
const actions = {
  signIn: async (fields) => void await send("/api/auth/sign-in/email", fields),
  signOut: async () => void await send("/api/auth/sign-out", {}),
  add: async (fields) => void await send("/notes", fields),
  async signUp(fields) {
    await send("/api/auth/sign-up/email", { ...fields, name: fields.email });
    return "Open the link in your mail, and then sign in";
  },
  async forgot({ email }) {
    await send("/api/auth/request-password-reset", { email, redirectTo: "/" });
    return "Open the link in your mail";
  },
  async reset(fields) {
    await send("/api/auth/reset-password", { ...fields, token: resetToken });
    resetToken = null;
    return "Sign in with your new password";
  },
  async company() {
    location.assign((await send("/api/auth/sign-in/social", { provider: "company" })).url);
  },
};

async function show(message) {
  const session = await send("/api/auth/get-session");
  const notes = session ? await send("/notes") : [];
  byId("notes").replaceChildren(
    ...notes.map((textContent) => Object.assign(document.createElement("li"), { textContent })),
  );
  const shownForm = resetToken ? "reset" : session ? "member" : "visitor";
  for (const form of document.forms) form.hidden = form.id !== shownForm;
  byId("status").textContent = message ?? (session ? `Hello ${session.user.email}` : "Please sign in");
}

const showError = (error) => byId("status").textContent = error.message;

document.onsubmit = (event) => {
  event.preventDefault();
  actions[event.submitter.value](Object.fromEntries(new FormData(event.target)))
    .then(show).catch(showError);
};
show(query.has("error") ? "That has not worked. Please try again" : undefined)
  .catch(showError);
