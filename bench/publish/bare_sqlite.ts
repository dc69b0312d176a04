/** node:sqlite alone: inserts as many events in one durable transaction as muon publishes at a time. */
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { EVENT, TOPIC } from "../events/events.ts";
import { measure, settings } from "../load.ts";

const { calls, inflight, directory } = settings();
const database = new DatabaseSync(join(directory, "events.db"));
database.exec(`PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL;
  CREATE TABLE event(position INTEGER PRIMARY KEY AUTOINCREMENT, topic TEXT, id TEXT, body TEXT, time INTEGER);
  CREATE INDEX event_topic ON event(topic, position)`);
const insert = database.prepare("INSERT INTO event(topic, id, body, time) VALUES (?, ?, ?, ?)");

function write(events: number): void {
  for (let left = events; left > 0; left -= inflight) {
    database.exec("BEGIN IMMEDIATE");
    for (let n = Math.min(left, inflight); n > 0; n--) {
      insert.run(TOPIC, crypto.randomUUID(), JSON.stringify(EVENT), Date.now());
    }
    database.exec("COMMIT");
  }
}

write(Math.ceil(calls / 4));
await measure(() => {
  write(calls);
  return Promise.resolve({ calls });
});
