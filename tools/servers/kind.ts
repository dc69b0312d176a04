/**
 * What an entry of the table of servers says.
 *
 * @module
 */

/** Where one server runs. */
export interface Setup {
  /** Its folder. Empty before the first start. */
  readonly folder: string;
  /** Free ports on 127.0.0.1, as many as the server needs. The first one is for clients. */
  readonly ports: readonly number[];
  /** The path of its program. */
  readonly program: string;
}

/** How to find and install a program. */
export interface Program {
  /** Its file, looked up in `folders`, then in `PATH`. */
  readonly program: string;
  /** More folders that may have the program. @default {none} */
  readonly folders?: () => readonly string[];
  /** The Debian packages that it needs, separated by spaces. @default {Debian has none that will do} */
  readonly debian?: string;
  /**
   * Where it is installed from if it is missing; only long tests use such a program. `conda`: a package of conda-forge.
   * `maven`: artifacts, and the program's path is the folder of their jars. `go`: the arguments of `buildGo`.
   * `crate`: a crate of crates.io.
   *
   * @default {it is not installed for a test}
   */
  readonly source?:
    | { readonly conda: string }
    | { readonly crate: string }
    | { readonly maven: readonly string[] }
    | { readonly go: string; readonly main?: string };
  /** What it takes besides those packages, for people. @default {nothing} */
  readonly hint?: string;
  /** Whether tests can use the program at this path. @default {they can} */
  readonly works?: (path: string) => boolean;
}

/** How to start one kind of server. */
export interface ServerKind extends Program {
  /** Number of ports. @default {1} */
  readonly ports?: number;
  /** The address for clients, as a URL. It may name files in the server's folder. */
  readonly url: (port: number, folder?: string) => string;
  /** A command that shows that the server works, for people. */
  readonly attempt: (port: number) => string;
  /** Prepares the folder, once. @default {nothing to prepare} */
  readonly prepare?: (setup: Setup) => void;
  /** The command that runs the server in the foreground. */
  readonly command: (setup: Setup) => readonly string[];
  /** Whether the server answers in its own protocol. An open port is not enough. */
  readonly ready: (setup: Setup) => Promise<boolean>;
  /** The signal that stops it in an orderly way. @default {"SIGTERM"} */
  readonly stop?: NodeJS.Signals;
  /** Whether the process `pid` has ended only because a child of a killed server still runs. @default {never} */
  readonly tooEarly?: (output: string, pid: number) => boolean;
}
