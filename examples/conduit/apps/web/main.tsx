import { MutationCache, QueryClient, QueryClientProvider, useQuery } from "@tanstack/react-query";
import { createRoot } from "react-dom/client";
import { ArticleList } from "./article_list.tsx";
import { Editor } from "./editor.tsx";
import { notifications, users } from "./services.ts";
import { SignUp } from "./sign_up.tsx";

// The page is small, so it loads all its queries again after each change.
const cache: QueryClient = new QueryClient({
  mutationCache: new MutationCache({ onSettled: () => cache.invalidateQueries() }),
});

function Greeting({ username }: { username: string }) {
  const { data: notes = [] } = useQuery(notifications.list.queryOptions());
  return <p>Hello {username}. Notifications: {notes.length}</p>;
}

function App() {
  const current = useQuery({ ...users.current.queryOptions(), retry: false });
  return (
    <>
      <h1>Conduit</h1>
      {current.isSuccess && <Greeting username={current.data.user.username} />}
      {current.isSuccess ? <Editor /> : <SignUp />}
      <ArticleList />
    </>
  );
}

createRoot(document.getElementById("root")!).render(
  <QueryClientProvider client={cache}>
    <App />
  </QueryClientProvider>,
);
