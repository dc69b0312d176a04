import type { Articles } from "@conduit/articles";
import type { Notifications } from "@conduit/notifications";
import type { Users } from "@conduit/users";
import { createClient } from "@muon/muon/browser";
import { createQueries } from "@muon/muon/query";

const options = { url: "/", routes: true, token: () => sessionStorage.getItem("token") ?? undefined };

export const users = createQueries("users", createClient<Users>("users", options));
export const articles = createQueries("articles", createClient<Articles>("articles", options));
export const notifications = createQueries(
  "notifications",
  createClient<Notifications>("notifications", options),
);
