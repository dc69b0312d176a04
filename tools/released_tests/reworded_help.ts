/**
 * The texts of `--help` that have other words than in the last release. Empty the table when `LAST_RELEASE` changes.
 *
 * @module
 */

/** The present words, by those of the release. They are replaced wherever a golden file of the release has them. */
export const REWORDED_HELP: Readonly<Record<string, string>> = {
  "Version of what has none of its own": "Version of the services that declare none",
  "host:port to put in the record": "host:port that callers use, behind NAT or a mapped port",
  "key=value for the record": "key=value label of this node in the registry",
  "Calls at a time, more are refused": "Most calls that run at a time; further calls are refused",
  "How long a record lives unless renewed": "How long the registry keeps this node without a renewal",
  "How often it is renewed": "Time between two renewals in the registry",
  "Where it is: file's directory, denokv's file or URL":
    "Address of the registry: its servers, directory or file",
  "Leave out nodes that fail:": "Eject nodes that fail:",
  "How much nodes get:": "Share of the calls that nodes get:",
  "Tries after the first": "Retries after the first attempt",
  "Services to wait for before it starts": "Services to wait for at the start",
  "How long to wait for them": "How long to wait for the services of --wait_for",
  "File: certificate chain, PEM": "PEM file with the certificate chain",
  "File: its key, PEM": "PEM file with the private key of the certificate",
  "File: authorities for the nodes that are called, PEM": "PEM file with the authorities that verify servers",
  "File: authorities for those who call, PEM; callers must show a certificate":
    "PEM file with the authorities that verify callers, who must then send a certificate",
  "Least that is written": "Lowest level that is logged",
  "How it is written": "Format of the log",
  "File to append it to, as JSON lines": "File to which the log is appended, as JSON lines",
  "Store of keys and values: URL, as redis://10.0.0.2:6379":
    "URL of the store, such as redis://10.0.0.2:6379",
  "Store that can be searched: URL": "URL of a separate store for tables",
  "Open streams whose token has expired": "Whether an open stream ends when its token expires",
  "Tokens and cookies in events that are published":
    "Whether published events keep tokens and cookies in their metadata",
  "Go on, and say what comes and goes": "Keep running, and print each start and stop",
  "Ask the nodes of this service, which know how their calls went":
    "Ask the nodes of this calling service, which know their own ejections",
  "Only lines of this last time: 30s, 5m": "Only lines that are at most this old: 30s, 5m",
  "Name by which browsers reach it, behind a proxy": "Host name that browsers use, behind a proxy",
  "Name by which clients reach it, behind a proxy": "Host name that clients use, behind a proxy",
  "Names by which clients reach it, separated by commas": "Host names that clients use, separated by commas",
  "host:port of its own for /healthz": "Separate host:port for /healthz",
  "Send key=value along": "Send key=value as metadata",
  "End with 1 if nobody takes it": "Exit with 1 if no subscriber accepts the event",
  "That other broker, or any": "With --reassign: the new broker, or any",
  "only events of this last time, or from this date": "only events since this period or date",
  "Why, for the audit log": "Reason for the change, for the audit log",
  "Who, for the audit log": "Author of the change, for the audit log",
  "Time until it expires": "Time until the token expires",
  "For whom tokens must be issued: their claim aud": "Audience that tokens must have in their claim aud",
  "Who must have issued them: their claim iss (with jwks:)":
    "With jwks: the issuer that tokens must have in their claim iss",
  "That of muon api, for the security schemes": "The --api_auth of muon api, for the security schemes",
  "Ids of the chat users who may use it, or *": "Ids of the chat users who may use the bot, or *",
  "also while that is down": "also while the registry is down",
  "Where its server is, if it has one": "Address of the server or the file to use",
};
