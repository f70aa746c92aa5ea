/**
 * `quorate etcd` runs the server with etcd's flags, environment variables and log format. It is
 * meant for programs that start their own etcd.
 *
 * Invariants:
 * - I1 "ready to serve client requests" is logged only after the server is ready.
 * - I2 The first signal drains the server. The second exits immediately.
 */
import { QuorateError } from "../../base/errors.ts";
import { VERSION } from "../../store/driver/version.ts";
import { startServer, type RunningServer, type ServerEvent } from "../../server/index.ts";
import { ETCD_VERSION, type VersionedOptions } from "../../server/options.ts";
import type { Context } from "../context.ts";
import { ETCD_FLAGS } from "../etcd/flags.ts";
import { etcdLog, type EtcdLogger } from "../etcd/log.ts";
import {
  etcdSettings,
  memberOptions,
  minLeaseTtlS,
  retentionOf,
  unknownVariables,
  type EtcdSettings,
} from "../etcd/settings.ts";
import { EXIT, type ExitCode, exitCodeOf } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { notifyManager } from "../service-manager.ts";
import { prepareProcess } from "../process-tuning.ts";
import { hex } from "../output.ts";
import { untilAborted } from "../waiting.ts";

export async function run(
  context: Context,
  _operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  if (flags.on("version")) return version(context);
  const { environment, interrupt } = context;
  const given = ETCD_FLAGS.map(
    ({ name }) => [name, flags.text(name) ?? (flags.on(name) ? true : undefined)] as const,
  );
  const settings = etcdSettings({ flags: Object.fromEntries(given), environment });
  const logger = etcdLog(settings.logOutputs, settings.logLevel);
  for (const name of unknownVariables(environment))
    logger("warn", "unrecognized environment variable", { "environment-variable": name });
  if (!settings.listen.secure && settings.certFile !== undefined)
    logger("warn", "the certificate files are ignored because the client URLs use http");
  const warn = (message: string): void => logger("warn", message);
  prepareProcess();
  const log = ({ level, message, details }: ServerEvent): void => logger(level, message, details);
  const server = await start(settings, warn, log);
  const stopped = new Promise<ExitCode>((resolve) => {
    server.onStopped((failure) => {
      logger("fatal", "the server has stopped", { error: new QuorateError(failure).message });
      // As in etcd, a member that was removed from the cluster exits with 0, so that its supervisor
      // does not restart it.
      resolve(failure.details?.["reason"] === "removed" ? EXIT.ok : exitCodeOf(failure));
    });
  });
  logStartup(logger, settings, server);
  const notified = notifyManager("READY=1", environment, warn);
  const code = await Promise.race([stopped, untilAborted(interrupt)]);
  if (code === undefined) logger("info", "received signal; shutting down");
  const stopping = notified.then(() => notifyManager("STOPPING=1", environment, warn));
  await Promise.all([stopping, server.close()]);
  logger("info", "closed etcd server", { name: settings.name, "data-dir": settings.dataDir });
  return code ?? EXIT.ok;
}

function version({ terminal }: Context): ExitCode {
  terminal.line(`etcd Version: ${ETCD_VERSION}`);
  terminal.line(`Quorate Version: ${VERSION}`);
  terminal.line(`Node Version: ${process.version}`);
  terminal.line(`OS/Arch: ${process.platform}/${process.arch}`);
  return EXIT.ok;
}

function start(
  settings: EtcdSettings,
  warn: (message: string) => void,
  log: (event: ServerEvent) => void,
): Promise<RunningServer> {
  const { listen, dataDir, quotaBytes, insecureBind, watchProgressMs } = settings;
  const { certFile, keyFile, trustedCaFile, clientCrlFile, clientCertAuth } = settings;
  const tls = { certFile, keyFile, trustedCaFile, clientCrlFile, clientCertAuth };
  const options: VersionedOptions = {
    listen: listen.addresses,
    ...(listen.secure ? tls : {}),
    warn,
    log,
    authToken: settings.authToken,
    authTokenTtlS: settings.authTokenTtlS,
    dataDir,
    quotaBytes,
    insecureBind,
    etcdApi: true,
    allowsAnonymousTls: true,
    watchProgressMs,
    ...retentionOf(settings),
    minLeaseTtlS: minLeaseTtlS(settings),
    ...memberOptions(settings),
    memberName: settings.name,
    advertise: settings.advertise,
    reportVersion: settings.reportVersion,
  };
  return startServer(options);
}

/** Logs etcd's startup messages, which tools wait for. */
function logStartup(
  logger: EtcdLogger,
  settings: EtcdSettings,
  { driver, clientUrls }: RunningServer,
): void {
  const { clusterId, memberId } = driver.status();
  const ids = { "cluster-id": hex(clusterId), "local-member-id": hex(memberId) };
  const version = (settings.reportVersion ?? ETCD_VERSION).replace(/\.\d+$/, "");
  logger("info", "starting etcd server", {
    "quorate-version": VERSION,
    name: settings.name,
    "data-dir": settings.dataDir,
    ...ids,
  });
  logger("info", "set initial cluster version", { ...ids, "cluster-version": version });
  logger("info", "enabled capabilities for version", { "cluster-version": version });
  logger("info", "published local member to cluster through raft", ids);
  logger("info", "ready to serve client requests");
  const how = settings.listen.secure
    ? "serving client traffic securely"
    : "serving client traffic insecurely; this is strongly discouraged!";
  for (const url of clientUrls) logger("info", how, { address: url.replace(/^.*:\/\//, "") });
}
