/**
 * The settings of `quorate serve`. One table defines each setting's flag, environment variable,
 * file key, parser and default. The help, validation and docs all use this table.
 *
 * Invariants:
 * - I1 The order of precedence is flag, environment, file, default.
 * - I2 An unknown key in the file fails with CONFIG and suggests the closest known key.
 * - I3 A setting uses the same parser for every source. Errors name the source.
 *
 * The caller reads the file and the environment.
 */
import { fail, type QuorateError } from "../base/errors.ts";
import { locateJsonError } from "../host/text.ts";
import type { InitialMember } from "../server/cluster/membership.ts";
import { redactQuoted } from "../sdk/address.ts";
import { suggest } from "./suggest.ts";
import {
  parseInitialCluster,
  parseDuration,
  parseWithUnit,
  ParseError,
  parseUrls,
} from "./setting-values.ts";

/** The resolved settings of `serve`. An absent value selects the server's default. */
export interface ServeSettings {
  readonly listen: string;
  readonly dataDir: string;
  readonly quotaBytes?: number;
  readonly minLeaseTtlS?: number;
  /** How long past revisions stay readable, in seconds. */
  readonly historyKeep?: number;
  readonly etcdApi: boolean;
  readonly pauseDeadlines: boolean;
  readonly insecureBind: boolean;
  readonly certFile?: string;
  readonly keyFile?: string;
  readonly trustedCaFile?: string;
  readonly clientCertAuth: boolean;
  readonly clientCrlFile?: string;
  readonly authToken?: string;
  /** The lifetime of an authentication token, in seconds. */
  readonly authTokenTtlS?: number;
  readonly allowOrigins?: readonly string[];
  /** The URL of another backend, over which this server speaks only the HTTP protocol. */
  readonly backend?: string;
  readonly basePath?: string;
  readonly tokenFile?: string;
  readonly probeListen?: string;
  readonly name?: string;
  readonly advertise?: readonly string[];
  readonly peerListen?: string;
  readonly peerAdvertise?: readonly string[];
  readonly initialCluster?: readonly InitialMember[];
  readonly initialClusterToken?: string;
  readonly join?: string;
  readonly learner: boolean;
  readonly electionMs?: number;
  readonly heartbeatMs?: number;
  readonly peerCertFile?: string;
  readonly peerKeyFile?: string;
  readonly peerTrustedCaFile?: string;
  readonly peerCrlFile?: string;
  readonly peerCertAllowedCn?: string;
}

/** The definition of one setting. */
export interface Setting {
  /** The setting's name in the configuration file and in code. */
  readonly key: keyof ServeSettings;
  /** The placeholder for the flag's value. Absent for a boolean flag. */
  readonly operand?: string | undefined;
  readonly meaning: string;
  readonly defaultValue: string;
  readonly read: (value: unknown) => unknown;
}

/** The sources of settings, highest precedence first. */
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
    defaultValue: "127.0.0.1:2379",
    read: parseAddress,
  },
  {
    key: "probeListen",
    operand: "HOST:PORT",
    meaning: "Address that serves only /livez and /readyz, without TLS, for Kubernetes probes.",
    defaultValue: "none",
    read: parseAddress,
  },
  {
    key: "dataDir",
    operand: "DIR",
    meaning: "Directory for the data; created if it does not exist.",
    defaultValue: "./.quorate",
    read: (value) => parseString(value, /\S/, "a directory"),
  },
  {
    key: "quotaBytes",
    operand: "BYTES",
    meaning:
      "Maximum size of keys and history. From 85 % on, new data fails with QUOTA. Suffixes: k, m, g.",
    defaultValue: "1g",
    read: (value) => parseWithUnit(value, SIZES, "a number of bytes such as 1073741824 or 512m"),
  },
  {
    key: "minLeaseTtlS",
    operand: "SECONDS",
    meaning: "Minimum lease TTL. Shorter requests are raised to this value.",
    defaultValue: "1",
    read: parseSeconds,
  },
  {
    key: "historyKeep",
    operand: "DURATION",
    meaning: "How long past revisions stay readable: 90s, 10m, 2h.",
    defaultValue: "10m",
    read: parseDuration,
  },
  switchSetting("etcdApi", "Also serve the etcd v3 API: gRPC, and JSON under /v3."),
  switchSetting(
    "pauseDeadlines",
    "Fire no deadlines, so that you can repair data. Set it on every member.",
  ),
  switchSetting(
    "insecureBind",
    "Allow listening on a non-local address without TLS or authentication.",
  ),
  fileSetting("certFile", "Server certificate, PEM. Enables TLS. Reloaded when it changes."),
  fileSetting("keyFile", "Private key of that certificate, PEM."),
  fileSetting(
    "trustedCaFile",
    "CA certificate, PEM. Clients must present a certificate that it signed.",
  ),
  switchSetting(
    "clientCertAuth",
    "Require client certificates; needs --trusted-ca-file, which implies it.",
  ),
  fileSetting("clientCrlFile", "Revocation list of that CA, PEM or DER."),
  {
    key: "authToken",
    operand: "KIND",
    meaning: "Kind of user tokens: simple, or jwt,sign-method=RS256,priv-key=FILE,ttl=10m.",
    defaultValue: "simple",
    read: (value) => parseString(value, /^(simple|jwt,\S+)$/, "simple, or jwt with its options"),
  },
  {
    key: "authTokenTtlS",
    operand: "SECONDS",
    meaning: "Idle time after which a simple token expires.",
    defaultValue: "300",
    read: parseSeconds,
  },
  {
    key: "allowOrigins",
    operand: "ORIGINS",
    meaning:
      "Other origins whose pages may use the HTTP protocol, such as https://ops.example.com.",
    defaultValue: "none",
    read: (value) =>
      [value].flat().flatMap((each) => parseString(each, /\S/, "a list of origins").split(",")),
  },
  {
    key: "basePath",
    operand: "PATH",
    meaning:
      "Also serve the HTTP protocol and the console under this path, for a proxy that keeps it.",
    defaultValue: "none",
    read: (value) => parseString(value, /^\//, "a path such as /ops/quorate"),
  },
  {
    key: "backend",
    operand: "URL",
    meaning: "Store nothing, and serve the HTTP protocol over this PostgreSQL, Redis or etcd.",
    defaultValue: "none",
    read: (value) => parseString(value, /^[a-z]+:/, "a URL such as postgres://HOST/DATABASE"),
  },
  fileSetting(
    "tokenFile",
    "A JSON file of bearer tokens for the HTTP protocol. Reloaded when it changes.",
  ),
  {
    key: "name",
    operand: "NAME",
    meaning: "Name of this member in its cluster.",
    defaultValue: "default",
    read: (value) =>
      parseString(value, /^[^\s,=]+$/, "a name without spaces, commas or equals signs"),
  },
  {
    key: "advertise",
    operand: "URLS",
    meaning: "Addresses that clients use to reach this server, such as http://HOST:PORT.",
    defaultValue: "same as --listen",
    read: parseUrls,
  },
  {
    key: "peerListen",
    operand: "HOST:PORT",
    meaning: "Address for the other members, which every member needs; port 0 chooses a free port.",
    defaultValue: "none",
    read: parseAddress,
  },
  {
    key: "peerAdvertise",
    operand: "URLS",
    meaning: "Addresses that other members use to reach this one, such as http://HOST:PORT.",
    defaultValue: "same as --peer-listen",
    read: parseUrls,
  },
  {
    key: "initialCluster",
    operand: "NAME=URL,…",
    meaning: "All members of a new cluster, including this one. Must be the same on each member.",
    defaultValue: "none",
    read: parseInitialCluster,
  },
  {
    key: "initialClusterToken",
    operand: "TOKEN",
    meaning: "Distinguishes clusters that start with the same members.",
    defaultValue: "quorate-cluster",
    read: (value) => parseString(value, /\S/, "a word"),
  },
  {
    key: "join",
    operand: "URL",
    meaning: "Join the cluster of this server, such as quorate://HOST:PORT.",
    defaultValue: "none",
    read: (value) =>
      parseString(value, /^quorates?:\/\/\S+$/, "a URL such as quorate://10.0.0.1:2379"),
  },
  switchSetting("learner", "Join as a non-voting learner."),
  {
    key: "electionMs",
    operand: "MS",
    meaning:
      "Time without a leader until an election starts. Lower values fail over faster, but may do so needlessly under load.",
    defaultValue: "500",
    read: parseMilliseconds,
  },
  {
    key: "heartbeatMs",
    operand: "MS",
    meaning: "Time between heartbeats of the leader; must be well below --election-ms.",
    defaultValue: "50",
    read: parseMilliseconds,
  },
  fileSetting("peerCertFile", "Certificate that this member presents to other members, PEM."),
  fileSetting("peerKeyFile", "Private key of that certificate, PEM."),
  fileSetting(
    "peerTrustedCaFile",
    "CA certificate, PEM. Members must present a certificate that it signed.",
  ),
  fileSetting("peerCrlFile", "Revocation list of that CA, PEM or DER."),
  {
    key: "peerCertAllowedCn",
    operand: "NAME",
    meaning:
      "Common name that a member's certificate must have. Required if clients have the same CA.",
    defaultValue: "none",
    read: (value) => parseString(value, /\S/, "a name"),
  },
];

function fileSetting(key: Setting["key"], meaning: string): Setting {
  const read = (value: unknown): string => parseString(value, /\S/, "a file");
  return { key, operand: "FILE", meaning, defaultValue: "none", read };
}

function switchSetting(key: Setting["key"], meaning: string): Setting {
  return { key, meaning, defaultValue: "off", read: parseBoolean };
}

/** Returns a setting's flag: `--data-dir` for `dataDir`. */
export function flagOf(key: string): string {
  return `--${key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** Returns a setting's environment variable: `QUORATE_DATA_DIR` for `dataDir`. */
export function variableOf(key: string): string {
  return `QUORATE_${key.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase()}`;
}

/** Resolves all settings. Throws CONFIG for an invalid value or an unknown key. */
export function resolveServeSettings(sources: Sources): ServeSettings {
  const fromFile = sources.file === undefined ? {} : parseFile(sources.file);
  const resolved: Record<string, unknown> = {};
  for (const setting of SETTINGS)
    resolved[setting.key] = resolveSetting(setting, sources, fromFile);
  requireOneMode(resolved);
  return {
    listen: "127.0.0.1:2379",
    dataDir: "./.quorate",
    etcdApi: false,
    pauseDeadlines: false,
    insecureBind: false,
    clientCertAuth: false,
    learner: false,
    ...Object.fromEntries(Object.entries(resolved).filter(([, value]) => value !== undefined)),
  };
}

/** The settings that apply with `backend`. */
const OVER_BACKEND: ReadonlySet<string> = new Set([
  ...["backend", "tokenFile", "listen", "allowOrigins", "basePath"],
  ...["certFile", "keyFile", "insecureBind"],
]);

/** Throws CONFIG for a setting that would have no effect. */
function requireOneMode(given: Readonly<Record<string, unknown>>): void {
  const unused = Object.keys(given).find(
    (key) => given[key] !== undefined && !OVER_BACKEND.has(key),
  );
  if (given["backend"] === undefined || unused === undefined) return;
  const what = "has no effect with --backend";
  throw fail("CONFIG", { object: flagOf(unused), what, remedy: "Leave it out." });
}

/** Returns the `QUORATE_*` variables that look misspelt, each with a suggested name. */
export function findMisspeltVariables(
  environment: Readonly<Record<string, string | undefined>>,
): readonly { readonly name: string; readonly suggestion: string }[] {
  const known = [...SETTINGS.map((setting) => variableOf(setting.key)), ...OTHER_VARIABLES];
  return Object.keys(environment)
    .filter((name) => name.startsWith("QUORATE_") && !known.includes(name))
    .flatMap((name) => {
      const suggestion = suggest(name, known);
      return suggestion === undefined ? [] : [{ name, suggestion }];
    });
}

/** Known environment variables that are not settings of `serve`. */
const OTHER_VARIABLES: readonly string[] = [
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

function resolveSetting(
  setting: Setting,
  sources: Sources,
  fromFile: Readonly<Record<string, unknown>>,
): unknown {
  const variable = variableOf(setting.key);
  const places: readonly (readonly [string, unknown])[] = [
    [`flag ${flagOf(setting.key)}`, sources.flags[setting.key]],
    [`environment variable ${variable}`, nonEmpty(sources.environment[variable])],
    [`key ${setting.key} of ${locateKey(sources.file, setting.key)}`, fromFile[setting.key]],
  ];
  const found = places.find(([, value]) => value !== undefined);
  if (found === undefined) return undefined;
  try {
    return setting.read(found[1]);
  } catch (error) {
    if (!(error instanceof ParseError)) throw error;
    throw configError(
      found[0],
      `${redactQuoted(JSON.stringify(found[1]))} is not ${error.message}`,
      `Give ${error.message}.`,
    );
  }
}

/** Returns the location of a key, such as `serve.json, line 3`. */
function locateKey(file: ConfigFile | undefined, key: string): string {
  if (file === undefined) return "the file";
  const at = file.text.indexOf(`${JSON.stringify(key)}`);
  return at < 0 ? file.path : `${file.path}, line ${file.text.slice(0, at).split("\n").length}`;
}

function parseFile(file: ConfigFile): Readonly<Record<string, unknown>> {
  const object = `configuration file ${file.path}`;
  const { text } = file;
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw configError(
      object,
      `is not JSON, ${locateJsonError(text, error as SyntaxError)}`,
      "Correct the file; quorate serve --help lists its keys.",
    );
  }
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw configError(
      object,
      "is not a JSON object",
      'Write an object such as {"listen": "127.0.0.1:2379"}.',
    );
  }
  const known = SETTINGS.map((setting) => setting.key as string);
  for (const key of Object.keys(value)) {
    if (known.includes(key)) continue;
    const suggestion = suggest(
      key.replace(/[-_](\w)/g, (_, letter: string) => letter.toUpperCase()),
      known,
    );
    const remedy =
      suggestion === undefined ? `Known keys: ${known.join(", ")}.` : `Did you mean ${suggestion}?`;
    const unknown = `configuration file ${locateKey(file, key)}`;
    throw configError(unknown, `has the unknown key ${JSON.stringify(key)}`, remedy);
  }
  return value as Readonly<Record<string, unknown>>;
}

function configError(object: string, what: string, remedy: string): QuorateError {
  return fail("CONFIG", { object, what, remedy });
}

function nonEmpty(value: string | undefined): string | undefined {
  return value === "" ? undefined : value;
}

function parseAddress(value: unknown): string {
  return parseString(
    value,
    /^(\[[0-9a-fA-F:.]+\]|[^:\s]+):\d{1,5}$/,
    "HOST:PORT, such as 127.0.0.1:2379",
  );
}

function parseMilliseconds(value: unknown): number {
  const number = typeof value === "number" ? value : Number(textOr(value) || "?");
  if (Number.isSafeInteger(number) && number > 0 && number <= 600_000) return number;
  throw new ParseError("a number of milliseconds from 1 to 600000");
}

function parseString(value: unknown, form: RegExp, expected: string): string {
  if (typeof value === "string" && form.test(value)) return value;
  throw new ParseError(expected);
}

function parseSeconds(value: unknown): number {
  const number = typeof value === "number" ? value : Number(textOr(value) || "?");
  if (Number.isFinite(number) && number > 0 && number <= 9_000_000_000) return number;
  throw new ParseError("a number of seconds above 0");
}

function parseBoolean(value: unknown): boolean {
  if (typeof value === "boolean") return value;
  if (value === "1" || value === "true") return true;
  if (value === "0" || value === "false") return false;
  throw new ParseError("true or false");
}

function textOr(value: unknown): string {
  return typeof value === "string" ? value : "?";
}
