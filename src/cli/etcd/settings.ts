/**
 * Resolves the settings of `quorate etcd` from flags and `ETCD_*` variables.
 *
 * Invariants:
 * - I1 An unsupported flag value fails with CONFIG and a reason before anything starts.
 * - I2 An unknown variable only causes a warning, as in etcd.
 */
import { fail, type QuorateError } from "../../base/errors.ts";
import { redactQuoted } from "../../sdk/address.ts";
import { ETCD_FLAGS, variableOf, type EtcdFlag } from "./flags.ts";
import type { InitialMember, MemberOptions } from "../../server/cluster/membership.ts";
import { parseDuration, parseInteger, type ListenConfig } from "./values.ts";
import { ParseError } from "../setting-values.ts";

export interface EtcdSettings {
  readonly name: string;
  readonly dataDir: string;
  readonly listen: ListenConfig;
  /** The advertised client URLs. Defaults to the listen URLs. */
  readonly advertise?: readonly string[] | undefined;
  readonly initialCluster?: readonly InitialMember[] | undefined;
  readonly initialClusterState: "new" | "existing";
  readonly initialClusterToken: string;
  readonly peerListen: ListenConfig;
  readonly peerAdvertise: readonly string[];
  readonly heartbeatMs: number;
  readonly peerCertFile?: string | undefined;
  readonly peerKeyFile?: string | undefined;
  readonly peerTrustedCaFile?: string | undefined;
  readonly peerCrlFile?: string | undefined;
  readonly peerCertAllowedCn?: string | undefined;
  readonly peerClientCertAuth: boolean;
  /** Undefined selects the server's default. */
  readonly quotaBytes?: number | undefined;
  readonly electionMs: number;
  readonly compaction: string;
  readonly retention: string;
  readonly watchProgressMs?: number | undefined;
  readonly reportVersion?: string | undefined;
  readonly logLevel: string;
  readonly logOutputs: readonly string[];
  readonly insecureBind: boolean;
  readonly authToken?: string | undefined;
  readonly authTokenTtlS?: number | undefined;
  readonly certFile?: string | undefined;
  readonly keyFile?: string | undefined;
  readonly trustedCaFile?: string | undefined;
  readonly clientCrlFile?: string | undefined;
  readonly clientCertAuth: boolean;
}

/** How many past revisions are kept, by age or by count. */
export interface Retention {
  /** How long past revisions are kept, in seconds. 0 means no time limit. */
  readonly historyKeep: number;
  readonly historyRevisions: number | undefined;
}

export interface EtcdSources {
  /** Values by flag name. A boolean flag given without a value is `true`. */
  readonly flags: Readonly<Record<string, string | true | undefined>>;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/** Resolves and validates the settings. Throws CONFIG (definite). */
export function etcdSettings(sources: EtcdSources): EtcdSettings {
  const resolved: Record<string, unknown> = {};
  for (const flag of ETCD_FLAGS) {
    const given = lookUp(flag, sources);
    if (given === undefined) continue;
    const { rule } = flag;
    if (rule.kind === "only" && !rule.values.includes(given.value))
      throw unsupportedError(given, flag, rule.why);
    if (rule.kind === "setting") resolved[rule.key] = read(given, rule.read);
  }
  const name = (resolved["name"] as string | undefined) ?? "default";
  const settings: EtcdSettings = {
    name,
    dataDir: `${name}.etcd`,
    listen: { addresses: ["127.0.0.1:2379"], secure: false },
    initialClusterState: "new",
    initialClusterToken: "etcd-cluster",
    peerListen: { addresses: ["127.0.0.1:2380"], secure: false },
    peerAdvertise: ["http://localhost:2380"],
    heartbeatMs: 100,
    peerClientCertAuth: false,
    electionMs: 1_000,
    compaction: "periodic",
    retention: "0",
    logLevel: "info",
    logOutputs: ["stderr"],
    insecureBind: false,
    clientCertAuth: false,
    ...resolved,
  };
  checkInitialCluster(settings);
  checkTls(settings);
  checkElectionTimeout(settings);
  return settings;
}

/** Returns the `ETCD_*` variables that match no flag. */
export function unknownVariables(environment: EtcdSources["environment"]): readonly string[] {
  const known = new Set(ETCD_FLAGS.map(({ name }) => variableOf(name)));
  return Object.keys(environment).filter((name) => /^ETCD_[A-Z]/.test(name) && !known.has(name));
}

/** Returns the minimum lease TTL, which is 1.5 election timeouts as in etcd. */
export function minLeaseTtlS({ electionMs }: EtcdSettings): number {
  return Math.ceil((1.5 * electionMs) / 1_000);
}

/** Parses the auto-compaction settings. Throws CONFIG if they are invalid. */
export function retentionOf({ compaction, retention }: EtcdSettings): Retention {
  const given = { place: "flag --auto-compaction-retention", value: retention };
  if (compaction === "revision") {
    const revisions = read(given, parseInteger) as number;
    return { historyKeep: 0, historyRevisions: revisions === 0 ? undefined : revisions };
  }
  const hours = /^\d+$/.test(retention);
  const keepMs = hours ? Number(retention) * 3_600_000 : (read(given, parseDuration) as number);
  return { historyKeep: Math.ceil(keepMs / 1_000), historyRevisions: undefined };
}

interface RawValue {
  /** The flag or variable that supplied the value, for error messages. */
  readonly place: string;
  readonly value: string;
}

function lookUp({ name }: EtcdFlag, { flags, environment }: EtcdSources): RawValue | undefined {
  const flag = flags[name];
  if (flag !== undefined) return { place: `flag --${name}`, value: flag === true ? "true" : flag };
  const variable = environment[variableOf(name)];
  if (variable === undefined || variable === "") return undefined;
  return { place: `environment variable ${variableOf(name)}`, value: variable };
}

function read({ place, value }: RawValue, reader: (value: string) => unknown): unknown {
  try {
    return reader(value);
  } catch (error) {
    if (!(error instanceof ParseError)) throw error;
    throw configError(
      place,
      `${redactQuoted(JSON.stringify(value))} is not ${error.message}`,
      `Give ${error.message}.`,
    );
  }
}

function unsupportedError({ place, value }: RawValue, flag: EtcdFlag, why: string): QuorateError {
  const hint = flag.defaultValue === "" ? "" : ` (Quorate always uses ${flag.defaultValue})`;
  return configError(
    place,
    `${JSON.stringify(value)} has no effect here: ${why}`,
    `Leave it out${hint}.`,
  );
}

/** Rejects https URLs without a certificate, and peer authentication without a CA. */
function checkTls(settings: EtcdSettings): void {
  const { listen, certFile, keyFile, peerListen, peerCertFile, peerKeyFile } = settings;
  const missingCertificate = (prefix: string, url: string): QuorateError =>
    configError(
      `flag --listen-${url}-urls`,
      "has https URLs, but no certificate is configured",
      `Give --${prefix}cert-file and --${prefix}key-file.`,
    );
  if (listen.secure && (certFile === undefined || keyFile === undefined))
    throw missingCertificate("", "client");
  if (peerListen.secure && (peerCertFile === undefined || peerKeyFile === undefined))
    throw missingCertificate("peer-", "peer");
  if (!settings.peerClientCertAuth || settings.peerTrustedCaFile !== undefined) return;
  throw configError(
    "flag --peer-client-cert-auth",
    "requires a CA certificate",
    "Give --peer-trusted-ca-file.",
  );
}

/**
 * Checks that `--initial-cluster` lists this member with its advertised URLs, as etcd does.
 * Otherwise the other members could not reach it.
 */
function checkInitialCluster({ initialCluster, name, peerAdvertise }: EtcdSettings): void {
  if (initialCluster === undefined) return;
  const own = initialCluster.find((each) => each.name === name);
  if (own === undefined)
    throw configError(
      "flag --initial-cluster",
      `does not name this member, ${name}`,
      "List every member with its URLs, including this member.",
    );
  const normalize = (urls: readonly string[]): string =>
    urls
      .map((url) => url.replace("//localhost:", "//127.0.0.1:"))
      .toSorted()
      .join();
  if (normalize(own.peerUrls) === normalize(peerAdvertise)) return;
  throw configError(
    "flag --initial-cluster",
    `lists ${name} at ${own.peerUrls.join(",")}, but --initial-advertise-peer-urls is ${peerAdvertise.join(",")}`,
    "Give the same URLs in both.",
  );
}

/**
 * Requires an election timeout of at least five heartbeats, as etcd does. One lost heartbeat must
 * not trigger an election.
 */
function checkElectionTimeout({ heartbeatMs, electionMs }: EtcdSettings): void {
  if (heartbeatMs > 0 && electionMs >= 5 * heartbeatMs) return;
  throw configError(
    "flag --election-timeout",
    `is ${electionMs} ms, less than five heartbeats of ${heartbeatMs} ms`,
    "Raise it, or lower --heartbeat-interval.",
  );
}

/**
 * Returns the server's cluster options. The server runs standalone unless an initial cluster is
 * given or its data directory belongs to a member.
 */
export function memberOptions(settings: EtcdSettings): MemberOptions {
  const { peerCertFile, peerKeyFile, peerTrustedCaFile, peerCrlFile, peerCertAllowedCn } = settings;
  const tls = { peerCertFile, peerKeyFile, peerTrustedCaFile, peerCrlFile, peerCertAllowedCn };
  const { peerListen } = settings;
  return {
    peerListen: peerListen.addresses,
    aloneUnlessNamed: true,
    peerAdvertise: settings.peerAdvertise,
    initialCluster: settings.initialCluster,
    initialClusterState: settings.initialClusterState,
    initialClusterToken: settings.initialClusterToken,
    electionMs: settings.electionMs,
    heartbeatMs: settings.heartbeatMs,
    ...(peerListen.secure ? tls : {}),
  };
}

function configError(object: string, what: string, remedy: string): QuorateError {
  return fail("CONFIG", { object, what, remedy });
}
