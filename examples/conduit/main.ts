// All services and the page in one process. The binary is built from this file.
import { Articles } from "@conduit/articles";
import { Comments } from "@conduit/comments";
import { web } from "@conduit/gateway/site";
import { Notifications } from "@conduit/notifications";
import { options } from "@conduit/shared";
import { Users } from "@conduit/users";
import { createService } from "@muon/muon";

await createService({ ...options, web, publicAddress: "127.0.0.1:8080" })
  .handle(Users)
  .handle(Articles)
  .handle(Comments)
  .handle(Notifications)
  .run();
