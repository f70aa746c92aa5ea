/**
 * The settings of `quorate serve`: one table says, for each, its flag, environment variable, key in
 * the configuration file, how it is read and what it is by default. Everything else (help,
 * validation, documents) reads the table.
 *
 * Invariants: I1 flag > environment > file > default. I2 an unknown key of the file is CONFIG and
 * names the nearest known one. I3 every value is checked by the same reader, whatever it came from,
 * and the error says where it came from.
 * Leaves out: reading the file and the environment, which the caller does.
 */
import { fail, type QuorateError } from "../base/errors.ts";
import type { InitialMember } from "../server/cluster/membership.ts";
import { suggest } from "./suggest.ts";
import { initialCluster, parseDuration, scaled, Unreadable, urls } from "./setting-values.ts";

/** Of `ServeSettings`: how the server is a member of a cluster. */
interface ClusterSettings {
  readonly name: string | undefined;
  readonly advertise: readonly string[] | undefined;
  readonly peerListen: string | undefined;
  readonly peerAdvertise: readonly string[] | undefined;
  readonly initialCluster: readonly InitialMember[] | undefined;
  readonly initialClusterToken: string | undefined;
  readonly join: string | undefined;
  readonly learner: boolean;
  readonly electionMs: number | undefined;
  readonly heartbeatMs: number | undefined;
  readonly peerCertFile: string | undefined;
  readonly peerKeyFile: string | undefined;
  readonly peerTrustedCaFile: string | undefined;
  readonly peerCrlFile: string | undefined;
}

/** What `serve` runs with. Absent: the server's own default. */
export interface ServeSettings extends ClusterSettings {
  readonly listen: string;
  readonly dataDir: string;
  readonly quotaBytes: number | undefined;
  readonly minLeaseTtlS: number | undefined;
  /** In seconds. */
  readonly historyKeep: number | undefined;
  readonly insecureBind: boolean;
  readonly certFile: string | undefined;
  readonly keyFile: string | undefined;
  readonly trustedCaFile: string | undefined;
  readonly clientCertAuth: boolean;
  readonly clientCrlFile: string | undefined;
  readonly authToken: string | undefined;
  /** In seconds. */
  readonly authTokenTtlS: number | undefined;
}

/** One row of the table. */
export interface Setting {
  /** Its name in the file and in code. */
  readonly key: keyof ServeSettings;
  /** What stands after the flag; absent for a switch. */
  readonly operand?: string | undefined;
  readonly meaning: string;
  readonly usual: string;
  readonly read: (value: unknown) => unknown;
}

/** Where settings can come from, strongest first. */
export interface Sources {
  readonly flags: Readonly<Record<string, unknown>>;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly file?: ConfigFile | undefined;
}

interface ConfigFile {
  readonly path: string;
  readonly text: string;
}

const SIZES: Readonly<Record<string, number>> = {
  "": 1,
  k: 2 ** 10,
  m: 2 ** 20,
  g: 2 ** 30,
  t: 2 ** 40,
};

/** Every setting of `serve`. */
export const SETTINGS: readonly Setting[] = [
  {
    key: "listen",
    operand: "HOST:PORT",
    meaning: "Address for clients; port 0 chooses a free port.",
    usual: "127.0.0.1:2379",
    read: address,
  },
  {
    key: "dataDir",
    operand: "DIR",
    meaning: "Directory for the data; created if it does not exist.",
    usual: "./.quorate",
    read: (value) => text(value, /\S/, "a directory"),
  },
  {
    key: "quotaBytes",
    operand: "BYTES",
    meaning: "Maximum size of keys and history. Then writes fail with QUOTA. Suffixes: k, m, g.",
    usual: "1g",
    read: (value) => scaled(value, SIZES, "a number of bytes, as 1073741824 or 512m"),
  },
  {
    key: "minLeaseTtlS",
    operand: "SECONDS",
    meaning: "Minimum lease TTL. Shorter requests are raised to this value.",
    usual: "1",
    read: (value) => seconds(value),
  },
  {
    key: "historyKeep",
    operand: "DURATION",
    meaning: "How long past revisions stay readable: 90s, 10m, 2h.",
    usual: "10m",
    read: parseDuration,
  },
  {
    key: "insecureBind",
    meaning: "Allow an address that other machines reach, without encryption or without users.",
    usual: "off",
    read: (value) => flag(value),
  },
  {
    key: "certFile",
    operand: "FILE",
    meaning: "Server certificate, PEM. Enables TLS. Reloaded when it changes.",
    usual: "none",
    read: (value) => text(value, /\S/, "a file"),
  },
  {
    key: "keyFile",
    operand: "FILE",
    meaning: "Private key of that certificate, PEM.",
    usual: "none",
    read: (value) => text(value, /\S/, "a file"),
  },
  {
    key: "trustedCaFile",
    operand: "FILE",
    meaning: "CA certificate, PEM. Clients must present a certificate that it signed.",
    usual: "none",
    read: (value) => text(value, /\S/, "a file"),
  },
  {
    key: "clientCertAuth",
    meaning: "Require client certificates; needs --trusted-ca-file, which implies it.",
    usual: "off",
    read: (value) => flag(value),
  },
  {
    key: "clientCrlFile",
    operand: "FILE",
    meaning: "Revocation list of that CA, PEM or DER.",
    usual: "none",
    read: (value) => text(value, /\S/, "a file"),
  },
  {
    key: "authToken",
    operand: "KIND",
    meaning: "Kind of user tokens: simple, or jwt,sign-method=RS256,priv-key=FILE,ttl=10m.",
    usual: "simple",
    read: (value) => text(value, /^(simple|jwt,\S+)$/, "simple, or jwt with its options"),
  },
  {
    key: "authTokenTtlS",
    operand: "SECONDS",
    meaning: "Time after its last use until a simple token expires.",
    usual: "300",
    read: (value) => seconds(value),
  },
  {
    key: "name",
    operand: "NAME",
    meaning: "Name of this member in its cluster.",
    usual: "default",
    read: (value) => text(value, /^[^\s,=]+$/, "a name without blanks, commas and equals signs"),
  },
  {
    key: "advertise",
    operand: "URLS",
    meaning: "Addresses that clients use to reach this server, such as http://HOST:PORT.",
    usual: "same as --listen",
    read: urls,
  },
  {
    key: "peerListen",
    operand: "HOST:PORT",
    meaning: "Address for the other members; port 0 chooses a free port.",
    usual: "same as --listen",
    read: address,
  },
  {
    key: "peerAdvertise",
    operand: "URLS",
    meaning: "Addresses that other members use to reach this one, such as http://HOST:PORT.",
    usual: "same as --peer-listen",
    read: urls,
  },
  {
    key: "initialCluster",
    operand: "NAME=URL,…",
    meaning: "All members of a new cluster, including this one. Must be the same on each member.",
    usual: "none",
    read: initialCluster,
  },
  {
    key: "initialClusterToken",
    operand: "TOKEN",
    meaning: "Distinguishes clusters that start with the same members.",
    usual: "quorate-cluster",
    read: (value) => text(value, /\S/, "a word"),
  },
  {
    key: "join",
    operand: "URL",
    meaning: "Join the cluster of this server, such as quorate://HOST:PORT.",
    usual: "none",
    read: (value) => text(value, /^quorates?:\/\/\S+$/, "a url, as quorate://10.0.0.1:2379"),
  },
  {
    key: "learner",
    meaning: "Join without a vote.",
    usual: "off",
    read: (value) => flag(value),
  },
  {
    key: "electionMs",
    operand: "MS",
    meaning:
      "Time without a leader until an election starts. Lower values fail over faster, but may do so needlessly under load.",
    usual: "500",
    read: (value) => milliseconds(value),
  },
  {
    key: "heartbeatMs",
    operand: "MS",
    meaning: "Time between heartbeats of the leader; must be well below --election-ms.",
    usual: "50",
    read: (value) => milliseconds(value),
  },
  {
    key: "peerCertFile",
    operand: "FILE",
    meaning: "Certificate that this member presents to other members, PEM.",
    usual: "none",
    read: (value) => text(value, /\S/, "a file"),
  },
  {
    key: "peerKeyFile",
    operand: "FILE",
    meaning: "Private key of that certificate, PEM.",
    usual: "none",
    read: (value) => text(value, /\S/, "a file"),
  },
  {
    key: "peerTrustedCaFile",
    operand: "FILE",
    meaning: "CA certificate, PEM. Members must present a certificate that it signed.",
    usual: "none",
    read: (value) => text(value, /\S/, "a file"),
  },
  {
    key: "peerCrlFile",
    operand: "FILE",
    meaning: "Revocation list of that CA, PEM or DER.",
    usual: "none",
    read: (value) => text(value, /\S/, "a file"),
  },
];

/** `dataDir` → `--data-dir`. */
export function flagOf(key: string): string {
  return `--${key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** `dataDir` → `QUORATE_DATA_DIR`. */
export function variableOf(key: string): string {
  return `QUORATE_${key.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase()}`;
}

/** Settles every setting. Errors: CONFIG for an invalid value or an unknown key. */
export function resolveServeSettings(sources: Sources): ServeSettings {
  const fromFile = sources.file === undefined ? {} : parsed(sources.file);
  const settled: Record<string, unknown> = {};
  for (const setting of SETTINGS) settled[setting.key] = settle(setting, sources, fromFile);
  return {
    listen: "127.0.0.1:2379",
    dataDir: "./.quorate",
    quotaBytes: undefined,
    minLeaseTtlS: undefined,
    historyKeep: undefined,
    insecureBind: false,
    certFile: undefined,
    keyFile: undefined,
    trustedCaFile: undefined,
    clientCertAuth: false,
    clientCrlFile: undefined,
    authToken: undefined,
    authTokenTtlS: undefined,
    ...ALONE,
    ...Object.fromEntries(Object.entries(settled).filter(([, value]) => value !== undefined)),
  };
}

const ALONE: ClusterSettings = {
  name: undefined,
  advertise: undefined,
  peerListen: undefined,
  peerAdvertise: undefined,
  initialCluster: undefined,
  initialClusterToken: undefined,
  join: undefined,
  learner: false,
  electionMs: undefined,
  heartbeatMs: undefined,
  peerCertFile: undefined,
  peerKeyFile: undefined,
  peerTrustedCaFile: undefined,
  peerCrlFile: undefined,
};

/** Environment variables that look like a misspelt setting, with what was probably meant. */
export function misspelt(
  environment: Readonly<Record<string, string | undefined>>,
): readonly { readonly name: string; readonly meant: string }[] {
  const known = [...SETTINGS.map((setting) => variableOf(setting.key)), ...OTHER_VARIABLES];
  return Object.keys(environment)
    .filter((name) => name.startsWith("QUORATE_") && !known.includes(name))
    .flatMap((name) => {
      const meant = suggest(name, known);
      return meant === undefined ? [] : [{ name, meant }];
    });
}

/** Variables that are no setting of `serve`. */
export const OTHER_VARIABLES: readonly string[] = [
  "QUORATE_URL",
  "QUORATE_OUTPUT",
  "QUORATE_TIMEOUT_MS",
  "QUORATE_CACERT",
  "QUORATE_CERT",
  "QUORATE_KEY",
  "QUORATE_CONFIG",
  "QUORATE_USER",
  "QUORATE_TOKEN",
  "QUORATE_LOCK",
  "QUORATE_UNTIL_STDIN_ENDS",
];

function settle(
  setting: Setting,
  sources: Sources,
  fromFile: Readonly<Record<string, unknown>>,
): unknown {
  const variable = variableOf(setting.key);
  const places: readonly (readonly [string, unknown])[] = [
    [`flag ${flagOf(setting.key)}`, sources.flags[setting.key]],
    [`environment variable ${variable}`, empty(sources.environment[variable])],
    [`key ${setting.key} of ${placeOfKey(sources.file, setting.key)}`, fromFile[setting.key]],
  ];
  const found = places.find(([, value]) => value !== undefined);
  if (found === undefined) return undefined;
  try {
    return setting.read(found[1]);
  } catch (error) {
    if (!(error instanceof Unreadable)) throw error;
    throw config(
      found[0],
      `${JSON.stringify(found[1])} is not ${error.message}`,
      `Give ${error.message}.`,
    );
  }
}

/** Where the reader of JSON stumbled: `line 3, column 19: Expected …`. */
function placeOfError(text: string, why: string): string {
  const found = /^(.*?),? (?:in JSON )?at position (\d+)/.exec(why);
  if (found === null && !why.includes("end of JSON")) return why;
  const position = found === null ? text.trimEnd().length : Number(found[2]);
  const before = text.slice(0, position).split("\n");
  const column = (before.at(-1) ?? "").length + 1;
  return `line ${before.length}, column ${column}: ${found?.[1] ?? why}`;
}

/** The file, and the line of a key in it: `serve.json, line 3`. */
function placeOfKey(file: ConfigFile | undefined, key: string): string {
  if (file === undefined) return "the file";
  const at = file.text.indexOf(`${JSON.stringify(key)}`);
  return at < 0 ? file.path : `${file.path}, line ${file.text.slice(0, at).split("\n").length}`;
}

function parsed(file: ConfigFile): Readonly<Record<string, unknown>> {
  const object = `configuration file ${file.path}`;
  // Some editors begin a file with a byte order mark.
  const text = file.text.replace(/^\uFEFF/, "");
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    throw config(
      object,
      `is not JSON, ${placeOfError(text, why)}`,
      "Correct the file; quorate serve --help lists its keys.",
    );
  }
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw config(
      object,
      "is not a JSON object",
      'Write an object, as {"listen": "127.0.0.1:2379"}.',
    );
  }
  const known = SETTINGS.map((setting) => setting.key as string);
  for (const key of Object.keys(value)) {
    if (known.includes(key)) continue;
    const meant = suggest(
      key.replace(/[-_](\w)/g, (_, letter: string) => letter.toUpperCase()),
      known,
    );
    const remedy =
      meant === undefined ? `Known keys: ${known.join(", ")}.` : `Did you mean ${meant}?`;
    const unknown = `configuration file ${placeOfKey(file, key)}`;
    throw config(unknown, `has the unknown key ${JSON.stringify(key)}`, remedy);
  }
  return value as Readonly<Record<string, unknown>>;
}

function config(object: string, what: string, remedy: string): QuorateError {
  return fail("CONFIG", { object, what, remedy });
}

function empty(value: string | undefined): string | undefined {
  return value === "" ? undefined : value;
}

function address(value: unknown): string {
  return text(value, /^(\[[0-9a-fA-F:.]+\]|[^:\s]+):\d{1,5}$/, "HOST:PORT, as 127.0.0.1:2379");
}

function milliseconds(value: unknown): number {
  const number = typeof value === "number" ? value : Number(textOr(value) || "?");
  if (Number.isSafeInteger(number) && number > 0 && number <= 600_000) return number;
  throw new Unreadable("a number of milliseconds from 1 to 600000");
}

function text(value: unknown, form: RegExp, wanted: string): string {
  if (typeof value === "string" && form.test(value)) return value;
  throw new Unreadable(wanted);
}

function seconds(value: unknown): number {
  const number = typeof value === "number" ? value : Number(textOr(value) || "?");
  if (Number.isFinite(number) && number > 0 && number <= 9_000_000_000) return number;
  throw new Unreadable("a number of seconds above 0");
}

function flag(value: unknown): boolean {
  if (typeof value === "boolean") return value;
  if (value === "1" || value === "true") return true;
  if (value === "0" || value === "false") return false;
  throw new Unreadable("true or false");
}

function textOr(value: unknown): string {
  return typeof value === "string" ? value : "?";
}
