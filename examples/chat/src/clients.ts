import { createClient } from "@muon/muon/browser";
import { createSocketClient } from "@muon/muon/browser/sockets";
import type { Answers } from "./answers.ts";
import type { Login } from "./login.ts";
import type { Rooms } from "./rooms.ts";

const site = { url: "/", routes: true } as const;

export const login = createClient<Login>("login", site);
export const rooms = createClient<Rooms>("rooms", site);
export const answers = createClient<Answers>("answers", site);
export const sockets = createSocketClient<Rooms>("rooms", site);
