import { createService } from "@muon/muon";
import { defineWeb, staticFiles, typedCalls } from "@muon/muon/web";
import { Answers } from "./answers.ts";
import { Login } from "./login.ts";
import { Rooms } from "./rooms.ts";

const web = defineWeb({ handlers: [typedCalls, staticFiles(`${import.meta.dirname}/../public`)] });
await createService({ web }).handle(Login).handle(Rooms).handle(Answers).run();
