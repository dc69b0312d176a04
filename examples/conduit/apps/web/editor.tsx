import { useMutation } from "@tanstack/react-query";
import { articles } from "./services.ts";

/** The form that publishes an article. */
export function Editor() {
  const { mutate, error } = useMutation(articles.create.mutationOptions());

  function submit(form: FormData) {
    const text = (name: string) => String(form.get(name));
    mutate({ article: { title: text("title"), description: text("description"), body: text("body") } });
  }

  return (
    <form action={submit}>
      <label>
        Title <input name="title" required />
      </label>
      <label>
        Description <input name="description" required />
      </label>
      <label>
        Text <textarea name="body" required />
      </label>
      <button type="submit">Publish</button>
      {error && <p role="alert">{error.detail}</p>}
    </form>
  );
}
