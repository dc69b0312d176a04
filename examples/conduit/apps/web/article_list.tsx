import { useMutation, useQuery } from "@tanstack/react-query";
import { articles } from "./services.ts";

/** The newest articles, each with a button to like it. */
export function ArticleList() {
  const list = useQuery(articles.list.queryOptions({ limit: 20 }));
  const favorite = useMutation(articles.favorite.mutationOptions());
  const error = list.error ?? favorite.error;
  const problem = error?.status === "unauthenticated" ? "Please sign up first" : error?.detail;

  return (
    <section>
      {problem && <p role="alert">{problem}</p>}
      {list.data?.articles.map((
        { slug, title, description, author, favoritesCount },
      ) => (
        <article key={slug}>
          <h2>{title}</h2>
          <p>{description}, by {author.username}</p>
          <button type="button" onClick={() => favorite.mutate({ slug })}>
            Like ({favoritesCount})
          </button>
        </article>
      ))}
    </section>
  );
}
