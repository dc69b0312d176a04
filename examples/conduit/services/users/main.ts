import { options } from "@conduit/shared";
import { createService } from "@muon/muon";
import { Users } from "./service.ts";

await createService(options).handle(Users).run();
