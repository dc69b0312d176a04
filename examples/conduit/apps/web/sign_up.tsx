import { useMutation } from "@tanstack/react-query";
import { users } from "./services.ts";

/** The form that creates an account. */
export function SignUp() {
  const { mutate, error } = useMutation({
    ...users.register.mutationOptions(),
    onSuccess: ({ user }) => sessionStorage.setItem("token", user.token),
  });
  const problem = error?.type === "Taken" ? `This ${error.data.field} is taken` : error?.detail;

  function submit(form: FormData) {
    const text = (name: string) => String(form.get(name));
    mutate({ user: { username: text("username"), email: text("email"), password: text("password") } });
  }

  return (
    <form action={submit}>
      <label>
        Name <input name="username" required />
      </label>
      <label>
        Email <input name="email" type="email" required />
      </label>
      <label>
        Password <input name="password" type="password" minLength={8} required />
      </label>
      <button type="submit">Sign up</button>
      {problem && <p role="alert">{problem}</p>}
    </form>
  );
}
