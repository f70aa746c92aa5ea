/**
 * Determines a server's member id and cluster id at startup. The sources, in order of precedence,
 * are the data directory, the options, and the cluster that the server joins.
 *
 * Invariants:
 * - I1 An existing data directory keeps its member id, regardless of the bootstrap options.
 * - I2 All members of a new cluster derive the same ids from the same options.
 * - I3 Until a newly added member first starts, its URLs identify it. A repeated join therefore
 *   gets the same member id.
 */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { fail } from "../../base/errors.ts";
import type { ClusterMember } from "../../contract/cluster.ts";
import type { PeerAddress } from "../../store/driver/peers.ts";
import { sendMemberCommand } from "../../backends/remote/administration.ts";
import { freshMemberId, peekIdentity } from "../../store/driver/identity.ts";
import { hostClock } from "../../host/clock.ts";
import { hostDisk } from "../../host/disk.ts";
import { hostEntropy } from "../../host/entropy.ts";
import { id63 } from "../../base/ports/entropy.ts";
import { networkOf } from "../../sdk/platform.ts";
import { parseServerUrl, redactUrl } from "../../sdk/address.ts";
import type { TlsConnectOptions } from "../../host/tls-network.ts";
import { discoverCluster } from "../../store/service/peers/discovery.ts";
import type { DialPeer } from "../../store/service/peers/peer-dial.ts";
import type { PeerTlsOptions } from "./peer-sockets.ts";

/** Timeout of each join command. It allows time for an election. */
const JOIN_MS = 10_000;
const TOKEN = "quorate-cluster";

/** A founding member of a cluster. */
export interface InitialMember {
  readonly name: string;
  readonly peerUrls: readonly string[];
}

/** Cluster options of a server. Without them, the server is standalone. */
export interface MemberOptions extends PeerTlsOptions {
  /** The `HOST:PORT` addresses on which to listen for peers. Every member needs one. */
  readonly peerListen?: string | readonly string[] | undefined;
  /**
   * If true, setting `peerListen` without any other cluster option leaves the server standalone.
   * Default false.
   */
  readonly aloneUnlessNamed?: boolean | undefined;
  /** The URLs to advertise to peers. Default: the peer listen addresses. */
  readonly peerAdvertise?: readonly string[] | undefined;
  /** All members of a new cluster, including this one. Must be the same on every member. */
  readonly initialCluster?: readonly InitialMember[] | undefined;
  /** Distinguishes clusters that have the same initial members. */
  readonly initialClusterToken?: string | undefined;
  /**
   * Use `existing` if this member was added to a running cluster. `initialCluster` then lists that
   * cluster's members. Default `new`.
   */
  readonly initialClusterState?: "new" | "existing" | undefined;
  /**
   * The URL of any server in the cluster to join. Include credentials if authentication is enabled.
   */
  readonly join?: string | undefined;
  readonly joinTls?: TlsConnectOptions | undefined;
  /** Joins as a non-voting member. */
  readonly learner?: boolean | undefined;
  /** Election timeout in ms. Default 500. */
  readonly electionMs?: number | undefined;
  /** The leader's heartbeat interval in ms. Default 50. */
  readonly heartbeatMs?: number | undefined;
}

/** The ids and peers with which a member starts. */
export interface Membership {
  readonly id: number;
  readonly clusterId: bigint;
  readonly peerUrls: readonly string[];
  readonly initial?: readonly PeerAddress[] | undefined;
  readonly known?: readonly PeerAddress[] | undefined;
}

export interface LocalServer {
  readonly name: string;
  readonly dataDir: string | undefined;
  /** Default peer URLs, which the options can override. */
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly dial: DialPeer;
  /** True if only users' passwords protect an address that other machines can reach. */
  readonly needsUsers: boolean;
}

/** Returns whether the server belongs to a cluster, or is configured to create or join one. */
export async function isMember(
  { initialCluster, join: at, peerListen, aloneUnlessNamed }: MemberOptions,
  dataDir: string | undefined,
): Promise<boolean> {
  if (initialCluster !== undefined || at !== undefined) return true;
  if (peerListen !== undefined && aloneUnlessNamed !== true) return true;
  return (await readStoredIds(dataDir))?.made === "cluster";
}

/**
 * Determines the member's ids and peers. Throws CONFIG if the cluster options are invalid. Errors
 * from requests to the cluster pass through.
 */
export async function resolveMembership(
  options: MemberOptions,
  server: LocalServer,
): Promise<Membership> {
  const found = await readStoredIds(server.dataDir);
  const { initialCluster, join: at, initialClusterState: state } = options;
  const peerUrls = ownUrls(options, server);
  if (found !== undefined) return { ...found, peerUrls };
  if (server.needsUsers && (at !== undefined || state === "existing")) throw noUsersYetError();
  if (at !== undefined) return await joinCluster(options, server, peerUrls);
  if (initialCluster !== undefined && state === "existing")
    return await discoverMembership(initialCluster, server, peerUrls);
  if (initialCluster !== undefined)
    return bootstrapCluster(options, initialCluster, server, peerUrls);
  const id = freshMemberId(hostEntropy);
  const initial = [memberAt({ id, name: server.name, peerUrls }, server.clientUrls)];
  return { id, clusterId: id63(hostEntropy), peerUrls, initial };
}

/** Thrown before the cluster is changed, so that it does not list a member that cannot start. */
function noUsersYetError(): Error {
  return fail("CONFIG", {
    object: "--listen",
    what: "is an address that other machines can reach, but a new member has no users until it has copied the data",
    remedy:
      "Join with --listen 127.0.0.1:2379 and --peer-listen, and restart with this address once the member votes. Or require client certificates with --trusted-ca-file.",
  });
}

function ownUrls(options: MemberOptions, server: LocalServer): readonly string[] {
  const { peerAdvertise, initialCluster } = options;
  if (peerAdvertise !== undefined) return peerAdvertise;
  return initialCluster?.find(({ name }) => name === server.name)?.peerUrls ?? server.peerUrls;
}

/**
 * Reads the ids stored in the data directory. Throws if they are unreadable, so that the server
 * does not join as a new member.
 */
async function readStoredIds(
  dataDir: string | undefined,
): Promise<{ readonly id: number; readonly clusterId: bigint; readonly made: string } | undefined> {
  if (dataDir === undefined || !existsSync(dataDir)) return undefined;
  const found = await peekIdentity(hostDisk(dataDir));
  if (found === undefined) return undefined;
  return { id: Number(found.memberId), clusterId: BigInt(found.clusterId), made: found.made };
}

function bootstrapCluster(
  { initialClusterToken: token = TOKEN }: MemberOptions,
  initialCluster: readonly InitialMember[],
  { name, clientUrls }: LocalServer,
  peerUrls: readonly string[],
): Membership {
  const own = initialCluster.find((each) => each.name === name);
  if (own === undefined || canonicalUrls(own.peerUrls) !== canonicalUrls(peerUrls))
    throw fail("CONFIG", {
      object: "--initial-cluster",
      what: `does not list this member, ${name} at ${peerUrls.join(",")}`,
      remedy: "List every member with its peer URLs, including this member.",
    });
  const initial = initialCluster.map((each) =>
    memberAt({ ...each, id: derivedId(each.peerUrls, token) }, each === own ? clientUrls : []),
  );
  const ids = initial.map(({ id }) => id).toSorted((a, b) => a - b);
  if (new Set(ids).size < ids.length)
    throw fail("CONFIG", {
      object: "--initial-cluster",
      what: "lists the same member twice",
      remedy: "Give each member its own name and URLs.",
    });
  const clusterId = hash64([token, ...ids.map(String)]) >> 1n;
  return { id: derivedId(own.peerUrls, token), clusterId, peerUrls, initial };
}

/** Returns a canonical form of `urls` for comparison. */
function canonicalUrls(urls: readonly string[]): string {
  return urls
    .map((url) => url.replace("//localhost:", "//127.0.0.1:"))
    .toSorted()
    .join();
}

/** Derives a deterministic, nonzero 52-bit member id. */
function derivedId(peerUrls: readonly string[], token: string): number {
  return Number(hash64([token, ...peerUrls.toSorted()]) >> 12n) || 1;
}

function hash64(parts: readonly string[]): bigint {
  return createHash("sha256").update(JSON.stringify(parts)).digest().readBigUInt64BE(0);
}

/** Asks the other members for the id under which this member was added. */
async function discoverMembership(
  initialCluster: readonly InitialMember[],
  { name, dial }: LocalServer,
  peerUrls: readonly string[],
): Promise<Membership> {
  const others = initialCluster.flatMap((each) => (each.name === name ? [] : each.peerUrls));
  let last: unknown;
  for (const url of others) {
    try {
      const { cluster, members } = await discoverCluster(url, dial, hostClock);
      const own = members.find((each) => each.peerUrls.some((at) => peerUrls.includes(at)));
      if (own !== undefined)
        return {
          id: own.id,
          clusterId: BigInt(cluster),
          peerUrls,
          known: members.map(toPeerAddress),
        };
      last = fail("CONFIG", {
        object: `member ${name} at ${peerUrls.join(",")}`,
        what: `is not among the members that ${redactUrl(url)} knows`,
        remedy: "Add it first: quorate cluster add, or etcdctl member add.",
      });
    } catch (error) {
      last = error;
    }
  }
  if (last !== undefined) throw last;
  throw fail("CONFIG", {
    object: "--initial-cluster",
    what: "lists no other member of the existing cluster",
    remedy: "List the other members with their URLs.",
  });
}

async function joinCluster(
  { join: url = "", joinTls, learner = false }: MemberOptions,
  { name }: LocalServer,
  peerUrls: readonly string[],
): Promise<Membership> {
  const { addresses, credentials } = parseServerUrl(url);
  const network = await networkOf(url, { tls: joinTls });
  const at = {
    addresses,
    network,
    credentials,
    clock: hostClock,
    label: redactUrl(url),
    program: "quorate serve",
    timeoutMs: JOIN_MS,
  };
  const listed = await sendMemberCommand(at, { kind: "list" });
  const isHere = (each: ClusterMember): boolean =>
    each.peerUrls.some((own) => peerUrls.includes(own));
  // The cluster may already list this member, if an operator added it or an earlier start was
  // interrupted after joining.
  const before = listed.answer.members.find((each) => each.name === "" && isHere(each));
  const { cluster, answer } =
    before === undefined
      ? await sendMemberCommand(at, { kind: "add", name: "", peerUrls, learner })
      : listed;
  const id = before?.id ?? answer.added;
  if (id === 0)
    throw fail("UNAVAILABLE", {
      object: `member ${name}`,
      what: "could not be added to the cluster",
      remedy: "Start it again.",
      outcome: "definite",
    });
  return { id, clusterId: BigInt(cluster), peerUrls, known: answer.members.map(toPeerAddress) };
}

function memberAt(
  { id, name, peerUrls }: InitialMember & { readonly id: number },
  clientUrls: readonly string[],
): PeerAddress {
  return { id, name, peerUrls, clientUrls, learner: false, identity: "" };
}

function toPeerAddress(member: ClusterMember): PeerAddress {
  return { ...member, identity: "" };
}
