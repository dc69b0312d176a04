import { options } from "@conduit/shared";
import { createService } from "@muon/muon";
import { Notifications } from "./service.ts";

await createService(options).handle(Notifications).run();
